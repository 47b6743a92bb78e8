//! What happens to clients when the role of the process in its group changes.

use crate::client::connection::Client;
use crate::core::Core;

/// Called on every core, while no command runs. A process that `was_master` cannot tell its clients what has become of their
/// requests, so it closes their connections.
pub fn role_changed(core: &mut Core, was_master: bool) {
    let is_affected = |client: &&Client| was_master && client.has_used_keys() && !client.is_replica();
    let affected = Vec::from_iter(core.clients.iter().filter(is_affected).map(Client::index));
    affected.into_iter().for_each(|index| core.clients.close(index));
}
