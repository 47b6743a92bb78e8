//! Transactions that contain a suspended script: the commands after the script run when it has completed.

use commands::Args;
use resp::Reply;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::permissions;
use crate::client::push::HasPusher;
use crate::core::Core;
use crate::scripts::HasInternalClient;
use crate::scripts::run::resume::DEMOTED;
use crate::scripts::{Caller, RemainingExec};

impl Core {
    /// Keeps the rest of the transaction with the suspended script.
    pub fn keep_exec(&mut self, rest: RemainingExec) {
        self.scripting.keep_exec(rest);
    }

    /// Continues a transaction whose script has completed, and delivers its reply. If a core `is_demoted`, the rest fails.
    pub fn resume_exec(&mut self, caller: Caller, mut rest: RemainingExec, reply: &Reply, is_demoted: bool) {
        rest.reply.append(reply);
        if is_demoted {
            for _ in rest.queue.drain(..) {
                let mark = rest.reply.mark();
                self.telemetry.fail(&mut rest.reply, mark, &DEMOTED);
            }
        }
        let session = caller.context.session;
        let own = session.core == self.env.index();
        let client = own.then(|| self.clients.take(session)).flatten();
        let whole = match client {
            Some(mut client) => {
                let whole = self.run_remaining(&mut client, caller, rest);
                if self.clients.has_deferred_pushes() {
                    let has_subscriptions = self.pubsub.of(client.index()).is_some();
                    self.pusher().write_deferred_pushes(&mut client, has_subscriptions);
                }
                self.clients.put(client);
                whole
            }
            // The client belongs to a sibling core or has disconnected. The transaction runs to its end in any case.
            None => match self.internal_client().take(caller.context) {
                Ok(mut client) => {
                    let whole = self.run_remaining(&mut client, caller, rest);
                    self.internal_client().give(client);
                    whole
                }
                Err(_) => {
                    self.end_batch();
                    None
                }
            },
        };
        if let Some(whole) = whole {
            self.deliver_script_reply(caller, &whole);
        }
    }

    /// Runs the remaining commands. Returns the complete reply, or `None` if another script was suspended.
    fn run_remaining(
        &mut self,
        client: &mut Client,
        caller: Caller,
        mut rest: RemainingExec,
    ) -> Option<Reply> {
        // The client's own buffer may hold earlier replies, so the transaction's reply is built in a separate one.
        std::mem::swap(client.reply_mut(), &mut rest.reply);
        while let Some(queued) = rest.queue.pop_front() {
            let words = queued.words();
            let mark = client.reply().mark();
            let context = ExecContext { may_block: false, db: client.db(), ..caller.context };
            let args = &Args::new(&words);
            let permitted = permissions::permit_in_exec(self, client, queued.command, args);
            let outcome =
                permitted.and_then(|()| self.call_once(client, queued.command, args, rest.slot, context));
            if let Err(error) = outcome {
                self.telemetry.fail(client.reply_mut(), mark, &error);
            }
            if self.scripting.is_suspended() {
                std::mem::swap(client.reply_mut(), &mut rest.reply);
                self.keep_exec(rest);
                return None;
            }
        }
        std::mem::swap(client.reply_mut(), &mut rest.reply);
        self.end_batch();
        Some(rest.reply)
    }
}
