//! SUBSCRIBE and its variants, PUBLISH, SPUBLISH, PUBSUB.
//!
//! A subscription command replies with one push message per name, even if CLIENT REPLY has switched replies off.
//!
//! On the ingress port PUBLISH and PUBSUB run as a part on every core ([`Call::part`]). `pubsub::cross_core`
//! delivers messages to other cores and nodes.
//!
//! Source: the command pages; "Pub/Sub", section "Sharded Pub/Sub".

use bytes::Bytes;
use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::client::connection::ReplyMode;
use crate::core::Core;
use crate::process::listeners::ListenerKind;
use crate::pubsub::Kind;
use crate::pubsub::replies;
use crate::pubsub::replies::confirm;

/// SUBSCRIBE channel [channel ...], PSUBSCRIBE pattern [pattern ...], SSUBSCRIBE shardchannel [shardchannel ...]
pub fn subscribe(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    let (client, ingress) = (call.client.index, call.client.listener == ListenerKind::Ingress);
    for i in 1..call.args.len() {
        let name = call.args.to_bytes(i);
        core.pubsub.subscribe(client, ingress, kind, &name);
        acknowledge(core, call, kind, kind.subscribed(), Some(&name));
    }
    call.client.subscriber = true;
    core.update_interests();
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
    let client = call.client.index;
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
    call.client.subscriber = core.pubsub.of(client).is_some();
    core.update_interests();
    Ok(())
}

fn acknowledge(core: &mut Core, call: &mut Call<'_>, kind: Kind, word: &[u8], name: Option<&[u8]>) {
    let count = core.pubsub.count(call.client.index, kind);
    if call.client.reply_mode == ReplyMode::On {
        return confirm(&mut call.client.reply, word, name, count);
    }
    let session = core.session(call.client);
    core.push_to_client(session, |reply| confirm(reply, word, name, count));
}

/// PUBLISH channel message, SPUBLISH shardchannel message
pub fn publish(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    let (channel, message) = (call.args[1], call.args.to_bytes(2));
    let receivers = match call.part {
        Some(_) => core.publish_part(kind, channel, &message),
        None => core.publish(kind, channel, &message),
    };
    call.client.reply.integer(receivers as i64);
    Ok(())
}

/// PUBSUB CHANNELS [pattern], PUBSUB SHARDCHANNELS [pattern]
pub fn channels(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::list(&core.pubsub, kind, call.args, &mut call.client.reply)
}

/// PUBSUB NUMSUB [channel ...], PUBSUB SHARDNUMSUB [shardchannel ...]
pub fn numsub(core: &mut Core, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::count(&core.pubsub, kind, call.args, &mut call.client.reply);
    Ok(())
}

/// PUBSUB NUMPAT. A part of it replies the patterns instead of their number, because several cores may have the same
/// pattern and it must count once.
pub fn numpat(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.part.is_some() {
        return channels(core, call, Kind::Pattern);
    }
    let patterns = core.pubsub.names(Kind::Pattern).count();
    call.client.reply.integer(patterns as i64);
    Ok(())
}
