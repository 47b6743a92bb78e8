//! WATCH on the ingress, and transactions that are sent to a sibling because they need nothing but one of its slots.

use base::{Slot, key_slot};
use commands::table::CommandRef;
use commands::{Args, CommandResult};
use resp::IntegerText;

use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::ReplyEntry;
use crate::core::Core;
use crate::mesh::frame::Kind;

impl Core {
    /// WATCH: each key is watched on the core that owns it.
    pub fn watch_on_process(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        let owners = args[1..].iter().map(|key| self.core_of_slot(client, key_slot(key)));
        let owners = owners.collect::<Result<Vec<_>, _>>()?;
        let reply_seq = match owners.iter().flatten().count() {
            0 => {
                client.reply.ok();
                0
            }
            parts => {
                let gather = ReplyEntry::Gather(Box::new(PartialReply::new(ReplyMerge::Ok, parts)));
                client.reserve_reply(gather, &mut self.clients.spare_queues)
            }
        };
        for (key, owner) in args[1..].iter().zip(owners) {
            let transaction = client.transaction.get_or_insert_default();
            let Some(core) = owner else {
                transaction.watches = true;
                self.watch_key(self.session(client), client.db, key_slot(key), key);
                continue;
            };
            if !transaction.watched_siblings.contains(&core) {
                transaction.watched_siblings.push(core);
            }
            self.send_frame(
                client,
                Kind::Watch,
                command,
                &Args::new(&[args[0], key]),
                key_slot(key),
                core,
                reply_seq,
            );
        }
        Ok(())
    }

    /// Sends a transaction to `core`, which owns its slot.
    pub fn forward_transaction(&mut self, client: &mut Client, exec: CommandRef, core: u16, slot: Slot) {
        let Some(transaction) = client.transaction.take() else { return };
        let reply_seq = client.reserve_reply(ReplyEntry::Pending, &mut self.clients.spare_queues);
        client.commands += 1;
        let count = IntegerText::new(transaction.queue.len() as i64);
        self.send_frame(client, Kind::Exec, exec, &Args::new(&[count.as_bytes()]), slot, core, reply_seq);
        for queued in &transaction.queue {
            let (command, words) = (queued.command, queued.words());
            let args = &Args::new(&words);
            self.notify_monitors(client, command, args, core);
            let permitted = self.permit_in_exec(client, command, args);
            let kind = if permitted.is_ok() { Kind::Queued } else { Kind::Refused };
            let header = self.header(client, kind, command, slot, reply_seq);
            match permitted {
                Ok(()) => self.write_frame(&header, args, core),
                Err(error) => self.write_frame(&header, &Args::new(&[error.as_str().as_bytes()]), core),
            }
        }
    }
}
