//! What the cores of a process tell one another about subscribers and monitors: what they want to receive, and the
//! messages themselves.

use crate::client::connection::Client;
use crate::core::Core;
use crate::core::message::Message;
use crate::pubsub::Kind;
use crate::pubsub::monitor::Monitors;

/// Which subscribers of a core receive a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All subscribers.
    All,
    /// Only clients of the ingress port, which have subscribed to the whole process.
    Ingress,
}

/// What a core wants to receive from the others because of its monitors. Nothing else is sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interests {
    /// MONITOR lines of the commands that the others forward to this core, for monitors at its own port.
    pub(super) commands: bool,
    /// MONITOR lines of all commands; for monitors at the ingress port.
    pub(super) all_commands: bool,
}

/// Published messages for the subscribers of another core.
pub struct Published {
    pub(super) kind: Kind,
    /// Channels with their messages, each pair in the form of a request.
    pub(super) frames: Vec<u8>,
    pub(super) audience: Audience,
}

/// What this core and its siblings want to receive from one another.
pub struct SiblingInterests {
    /// What each other core wants to receive from this one, by core.
    of_siblings: Vec<Interests>,
    /// What this core has last told the others that it wants to receive.
    announced: Interests,
}

impl SiblingInterests {
    /// No core wants anything yet.
    pub fn new(cores: usize) -> SiblingInterests {
        SiblingInterests { of_siblings: vec![Interests::default(); cores], announced: Interests::default() }
    }

    /// What `core` wants to receive from this one.
    pub(super) fn of(&self, core: u16) -> Interests {
        self.of_siblings[usize::from(core)]
    }

    /// Whether any other core wants something.
    pub(super) fn any(&self, wants: impl Fn(&Interests) -> bool) -> bool {
        self.of_siblings.iter().any(wants)
    }
}

impl Monitors {
    /// Updates whether MONITOR lines must be made.
    fn update_monitors(&mut self, interests: &mut SiblingInterests) {
        self.update(interests.any(|wants| wants.commands || wants.all_commands));
    }
}

/// Tells the siblings what this core wants to receive, if that has changed.
fn announce_interests(core: &mut Core) {
    let wants = Interests { commands: core.monitors.any(false), all_commands: core.monitors.any(true) };
    if std::mem::replace(&mut core.interests.announced, wants) != wants {
        core.mesh.send_to_all(|| Message::Interests(wants));
    }
}

/// Updates what this core records, and what it wants to receive from other cores, after the interests of its clients
/// have changed.
pub(super) fn update_interests(core: &mut Core) {
    core.update_event_recording();
    core.monitors.update_monitors(&mut core.interests);
    announce_interests(core);
}

/// Another core wants to receive something else now.
pub fn on_interests(core: &mut Core, core_index: u16, wants: Interests) {
    core.interests.of_siblings[usize::from(core_index)] = wants;
    core.monitors.update_monitors(&mut core.interests);
}

/// Ends all subscriptions of a client without notifying it.
pub fn forget_subscriptions(core: &mut Core, client: &mut Client) {
    if client.is_subscriber() {
        client.set_subscriber(false);
        core.pubsub.forget(client.index());
        update_interests(core);
    }
}
