//! Keeps two operators from changing one cluster at the same time. Each plan would count on copies that the other removes.
//!
//! A change subscribes to a channel in every process and counts the subscribers. That ends with the program, however it ends.

use client::Admin;

use crate::Result;
use crate::survey::{Session, Survey};

const CHANNEL: &str = "ringmaster-ctl:change";

/// The right to change the cluster, until it is dropped.
pub struct Turn {
    _subscribers: Vec<Admin>,
}

impl Turn {
    /// # Errors
    /// Another change is running.
    pub fn take(session: &Session, survey: &Survey) -> Result<Turn> {
        let mut subscribers = Vec::new();
        let firsts = survey.processes().into_iter().map(|process| &survey.nodes[process.nodes[0]]);
        for address in firsts.filter(|node| node.answers()).map(|node| &node.line.address) {
            let mut admin = session.connect(address, session.patience)?;
            admin.call(&["SUBSCRIBE", CHANNEL]).map_err(|why| {
                format!(
                    "{why}\nNothing was changed. The user needs SUBSCRIBE, PUBSUB and the channel {CHANNEL}."
                )
            })?;
            subscribers.push(admin);
            let reply = session.call(address, &["PUBSUB", "NUMSUB", CHANNEL])?;
            if reply.items().get(1).is_some_and(|count| count.integer() > 1) {
                return Err(format!(
                    "Another ringmaster-ctl is changing this cluster. Nothing was changed. If its machine has died, \
                     CLIENT LIST TYPE pubsub on {address} shows its connection, and CLIENT KILL ends it."
                ));
            }
        }
        Ok(Turn { _subscribers: subscribers })
    }
}
