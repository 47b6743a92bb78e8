//! The replies of the pub/sub commands: confirmations of subscriptions, and the lists of PUBSUB.
//!
//! Source: the pages "Pub/Sub" and "RESP protocol", section "Push".

use bytes::Bytes;
use commands::glob::Case;
use commands::{Args, CommandResult, Error, glob};
use resp::Reply;

use crate::pubsub::{Kind, PubSub};

/// Writes the confirmation of a subscription or of its end. `name` is absent if there was no subscription to end.
pub fn confirm(reply: &mut Reply, word: &[u8], name: Option<&[u8]>, count: usize) {
    reply.push(3);
    reply.bulk(word);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(count as i64);
}

/// PUBSUB CHANNELS [pattern] and SHARDCHANNELS: the channels that have subscribers.
pub fn list(pubsub: &PubSub, kind: Kind, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let pattern = match args.len() {
        2 => None,
        3 => Some(args[2]),
        _ => {
            let name = String::from_utf8_lossy(args[1]);
            return Err(Error::text(format!(
                "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
            )));
        }
    };
    let matches = |name: &&Bytes| pattern.is_none_or(|p| glob::matches(p, name, Case::Sensitive));
    let names: Vec<&Bytes> = pubsub.names(kind).filter(matches).collect();
    reply.array(names.len());
    names.into_iter().for_each(|name| reply.bulk(name));
    Ok(())
}

/// PUBSUB NUMSUB [channel ...] and SHARDNUMSUB: each channel with its number of subscribers.
pub fn count(pubsub: &PubSub, kind: Kind, args: &Args<'_>, reply: &mut Reply) {
    reply.array(2 * (args.len() - 2));
    for name in &args[2..] {
        reply.bulk(name);
        reply.integer(pubsub.subscribers(kind, name).map_or(0, |clients| clients.len() as i64));
    }
}
