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
    pub fn is_taken(session: &Session, survey: &Survey) -> bool {
        survey
            .first_cores()
            .iter()
            .any(|it| session.subscribers(&it.line.address, CHANNEL).is_ok_and(|count| count > 0))
    }

    /// # Errors
    /// Another change is running.
    pub fn take(session: &Session, survey: &Survey) -> Result<Turn> {
        let mut subscribers = Vec::new();
        for address in survey.first_cores().into_iter().map(|node| &node.line.address) {
            let mut admin = session.connect(address, session.patience)?;
            admin.call(&["SUBSCRIBE", CHANNEL]).map_err(|why| {
                format!(
                    "{why}\nNothing was changed. The user needs SUBSCRIBE, PUBSUB and the channel {CHANNEL}."
                )
            })?;
            subscribers.push(admin);
            if session.subscribers(address, CHANNEL)? > 1 {
                return Err(format!(
                    "Another ringmaster-ctl is changing this cluster. Nothing was changed. If its machine has died, \
                     CLIENT LIST TYPE pubsub on {address} shows its connection, and CLIENT KILL ends it."
                ));
            }
        }
        Ok(Turn { _subscribers: subscribers })
    }
}
