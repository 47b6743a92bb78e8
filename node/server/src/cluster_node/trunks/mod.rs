//! The trunks to other Ringmaster processes ([`cluster::trunk`]). A thread of their own serves them, so that no core can
//! hold up the packets of its siblings.
//!
//! - `thread`: that thread, with the switch and the sockets.
//! - `mail`: the queues between it and the cores.
//! - `calls`: requests to other processes, and their replies.
//! - This file: a core's side.

mod calls;
mod mail;
mod thread;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use cluster::access::Restriction;
pub use cluster::trunk::Failure;
use futures_lite::future;
use runtime::executor;
use runtime::log::warning;
use tls::channel::Channel;

pub use self::calls::{Responder, Service, ask};
pub use self::mail::Mail;
use self::mail::{Delivery, Request};
pub use self::thread::start;
use crate::cluster_node::bus::Dialing;
use crate::core::Core;
use crate::pubsub::{self, Audience, Kind};

/// Lets a core use the trunks.
pub fn attach(core: &Rc<RefCell<Core>>) {
    let borrowed = &mut *core.borrow_mut();
    borrowed.cluster.use_trunks(borrowed.env.index());
    borrowed.update_cluster_facts();
    executor::spawn_local(receive(core.clone()));
    executor::spawn_local(calls::receive(core.clone()));
}

/// Tells the bus thread of a new configuration, new users, or new TLS files.
pub fn configure(core: &mut Core) {
    let (config, users) = core.node.policy_versions.unwrap_or_default();
    let version = (config + users, core.tls.known_files());
    if core.node.switch_version.replace(version) != Some(version) {
        let dialing = || Dialing::new(&core.env, &core.node.bus, core.tls.to_nodes());
        let setup = || Box::new((core.cluster.switch_settings(), dialing()));
        core.shared.bus_mail.request(|| Request::Configure(version.0, setup()));
    }
}

/// Gives the bus thread a connection that has begun with the knock.
pub(super) fn hand_over(core: &Core, stream: Channel) {
    match stream.hand_over() {
        // A dialer sends nothing more until it is greeted.
        Ok((socket, session, _)) => core.shared.bus_mail.request(|| Request::Adopt(socket, session)),
        Err(e) => warning!("Error accepting cluster node: {e}"),
    }
}

async fn receive(core: Rc<RefCell<Core>>) {
    let (shared, index) = (core.borrow().shared.clone(), core.borrow().env.index());
    let inbox = shared.bus_mail.inbox(index);
    loop {
        future::or(inbox.notices.filled(), inbox.messages.filled()).await;
        inbox
            .messages
            .take(|batch| batch.iter().for_each(|message| deliver(&mut core.borrow_mut(), message)));
        take_notices(&mut core.borrow_mut());
        future::yield_now().await;
    }
}

/// Passes the notices that have come to the cluster state machine. Their effects are applied in the next iteration.
pub fn take_notices(core: &mut Core) {
    core.shared.bus_mail.clone().inbox(core.env.index()).notices.take(|notices| {
        core.update_cluster_facts();
        core.cluster.handle_notices(notices.iter().map(Arc::as_ref), core.env.bus_now());
        core.scheduler.wake_cron_before(core.cluster.next_deadline());
    });
}

fn deliver(core: &mut Core, (sender, message): &Delivery) {
    let kind = if message.shard_core().is_some() { Kind::Shard } else { Kind::Channel };
    let is_open = matches!(core.cluster.restriction(), Restriction::None | Restriction::Secret);
    let (channel, text) = message.parts();
    if core.cluster.accept_message(*sender, message) {
        pubsub::on_bus_message(core, kind, channel, &Bytes::copy_from_slice(text), false);
    } else if kind == Kind::Channel && is_open && !core.cluster.has_peers() {
        // A core that is not in the cluster of its siblings may still have subscribers of the whole process.
        pubsub::publish_here(core, kind, channel, &Bytes::copy_from_slice(text), Audience::Ingress);
    }
}
