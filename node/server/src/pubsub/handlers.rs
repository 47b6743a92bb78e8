//! SUBSCRIBE and its variants, PUBLISH, SPUBLISH, PUBSUB.
//!
//! A subscription command replies with one push message per name, even if CLIENT REPLY has switched replies off.
//!
//! On the ingress port PUBSUB runs as a part on every core ([`Call::part`]), and so can
//! SPUBLISH. `pubsub::cross_core` delivers messages to other cores and nodes.
//!
//! Source: the command pages; "Pub/Sub", section "Sharded Pub/Sub".

use bytes::Bytes;
use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::core::Core;
use crate::pubsub::posted::deliver_earlier;
use crate::pubsub::replies::confirm;
use crate::pubsub::{Kind, cross_core, replies};

/// SUBSCRIBE channel [channel ...], PSUBSCRIBE pattern [pattern ...], SSUBSCRIBE shardchannel [shardchannel ...]
pub fn subscribe(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    deliver_earlier(core);
    let (client, ingress) = (call.client.index(), call.client.is_ingress());
    for i in 1..call.args.len() {
        let name = call.args.to_bytes(i);
        core.pubsub.subscribe(client, ingress, kind, &name);
        acknowledge(core, call, kind, kind.subscribed(), Some(&name));
    }
    call.client.set_subscriber(true);
    core.maintenance.unsubscribe(call.client.session());
    core.update_event_recording();
    Ok(())
}

/// SSUBSCRIBE is refused in a transaction, because its messages would change the shape of EXEC's reply.
pub fn ssubscribe(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.may_block {
        return Err(Error::new("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    subscribe(core, call, Kind::Shard)
}

/// UNSUBSCRIBE [channel ...], PUNSUBSCRIBE [pattern ...], SUNSUBSCRIBE [shardchannel ...]
pub fn unsubscribe(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    deliver_earlier(core);
    let client = call.client.index();
    let names: Vec<Bytes> = match call.args.len() {
        1 => (core.pubsub.of(client)).map_or_else(Vec::new, |s| s.names(kind).iter().cloned().collect()),
        count => (1..count).map(|i| call.args.to_bytes(i)).collect(),
    };
    for name in &names {
        core.pubsub.unsubscribe(client, kind, name);
        acknowledge(core, call, kind, kind.unsubscribed(), Some(name));
    }
    if names.is_empty() {
        acknowledge(core, call, kind, kind.unsubscribed(), None);
    }
    call.client.set_subscriber(core.pubsub.of(client).is_some());
    core.update_event_recording();
    Ok(())
}

/// Ends all subscriptions of a client without notifying it.
pub fn forget_subscriptions(core: &mut Core, client: &mut Client) {
    if client.is_subscriber() {
        client.set_subscriber(false);
        core.pubsub.forget(client.index());
        core.update_event_recording();
    }
}

fn acknowledge(core: &mut Core, call: &mut Call<'_>, kind: Kind, word: &[u8], name: Option<&[u8]>) {
    let count = core.pubsub.count(call.client.index(), kind);
    if call.client.has_replies_on() {
        return confirm(call.client.reply_mut(), word, name, count);
    }
    let session = call.client.session();
    core.clients
        .push_to_client(&core.env, &mut core.telemetry, session, |reply| confirm(reply, word, name, count));
}

/// PUBLISH channel message, SPUBLISH shardchannel message
pub fn publish(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    let (channel, message) = (call.args[1], call.args.to_bytes(2));
    let receivers = match call.part {
        Some(_) => cross_core::publish_part(core, kind, channel, &message),
        None => cross_core::publish(core, kind, channel, &message),
    };
    call.client.reply_mut().integer(receivers as i64);
    Ok(())
}

/// PUBSUB CHANNELS [pattern], PUBSUB SHARDCHANNELS [pattern]
pub fn channels(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::list(&core.pubsub, kind, call.args, call.client.reply_mut())
}

/// PUBSUB NUMSUB [channel ...], PUBSUB SHARDNUMSUB [shardchannel ...]
pub fn numsub(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::count(&core.pubsub, kind, call.args, call.client.reply_mut());
    Ok(())
}

/// PUBSUB NUMPAT. A part of it replies the patterns instead of their number, because several cores may have the same
/// pattern and it must count once.
pub fn numpat(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.part.is_some() {
        return channels(core, call, Kind::Pattern);
    }
    let patterns = core.pubsub.names(Kind::Pattern).count();
    call.client.reply_mut().integer(patterns as i64);
    Ok(())
}
