//! SUBSCRIBE and its variants, PUBLISH, SPUBLISH, PUBSUB.
//!
//! A subscription command replies with one push message per name, even if CLIENT REPLY has switched replies off.
//!
//! On the ingress port PUBSUB runs as a part on every core ([`Call::part`]), and PUBLISH on those that may have
//! subscribers. `pubsub::cross_core` delivers messages to other cores and nodes.
//!
//! Source: the command pages; "Pub/Sub", section "Sharded Pub/Sub".

use bytes::Bytes;
use commands::{CommandResult, Error};

use crate::client::call::Call;
use crate::client::push::HasPusher;
use crate::pubsub::interests::update_interests;
use crate::pubsub::replies::confirm;
use crate::pubsub::{HasPubSub, Kind, Publish, Subscribe, cross_core, replies};

/// SUBSCRIBE channel [channel ...], PSUBSCRIBE pattern [pattern ...], SSUBSCRIBE shardchannel [shardchannel ...]
pub fn subscribe(host: &mut (impl Subscribe + HasPusher), call: &mut Call<'_>, kind: Kind) -> CommandResult {
    let (client, ingress) = (call.client.index(), call.client.is_ingress());
    for i in 1..call.args.len() {
        let name = call.args.to_bytes(i);
        host.pubsub_mut().subscribe(client, ingress, kind, &name);
        acknowledge(host, call, kind, kind.subscribed(), Some(&name));
    }
    call.client.set_subscriber(true);
    update_interests(host);
    Ok(())
}

/// SSUBSCRIBE is refused in a transaction, because its messages would change the shape of EXEC's reply.
pub fn ssubscribe(host: &mut (impl Subscribe + HasPusher), call: &mut Call<'_>) -> CommandResult {
    if !call.may_block {
        return Err(Error::new("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    subscribe(host, call, Kind::Shard)
}

/// UNSUBSCRIBE [channel ...], PUNSUBSCRIBE [pattern ...], SUNSUBSCRIBE [shardchannel ...]
pub fn unsubscribe(
    host: &mut (impl Subscribe + HasPusher),
    call: &mut Call<'_>,
    kind: Kind,
) -> CommandResult {
    let client = call.client.index();
    let names: Vec<Bytes> = match call.args.len() {
        1 => (host.pubsub().of(client)).map_or_else(Vec::new, |s| s.names(kind).iter().cloned().collect()),
        count => (1..count).map(|i| call.args.to_bytes(i)).collect(),
    };
    for name in &names {
        host.pubsub_mut().unsubscribe(client, kind, name);
        acknowledge(host, call, kind, kind.unsubscribed(), Some(name));
    }
    if names.is_empty() {
        acknowledge(host, call, kind, kind.unsubscribed(), None);
    }
    call.client.set_subscriber(host.pubsub().of(client).is_some());
    update_interests(host);
    Ok(())
}

fn acknowledge(
    host: &mut (impl HasPubSub + HasPusher),
    call: &mut Call<'_>,
    kind: Kind,
    word: &[u8],
    name: Option<&[u8]>,
) {
    let count = host.pubsub().count(call.client.index(), kind);
    if call.client.has_replies_on() {
        return confirm(call.client.reply_mut(), word, name, count);
    }
    let session = call.client.session();
    host.pusher().push_to_client(session, |reply| confirm(reply, word, name, count));
}

/// PUBLISH channel message, SPUBLISH shardchannel message
pub fn publish(host: &mut impl Publish, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    let (channel, message) = (call.args[1], call.args.to_bytes(2));
    let receivers = match call.part {
        Some(_) => cross_core::publish_part(host, kind, channel, &message),
        None => cross_core::publish(host, kind, channel, &message),
    };
    call.client.reply_mut().integer(receivers as i64);
    Ok(())
}

/// PUBSUB CHANNELS [pattern], PUBSUB SHARDCHANNELS [pattern]
pub fn channels(host: &mut impl HasPubSub, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::list(host.pubsub(), kind, call.args, call.client.reply_mut())
}

/// PUBSUB NUMSUB [channel ...], PUBSUB SHARDNUMSUB [shardchannel ...]
pub fn numsub(host: &mut impl HasPubSub, call: &mut Call<'_>, kind: Kind) -> CommandResult {
    replies::count(host.pubsub(), kind, call.args, call.client.reply_mut());
    Ok(())
}

/// PUBSUB NUMPAT. A part of it replies the patterns instead of their number, because several cores may have the same
/// pattern and it must count once.
pub fn numpat(host: &mut impl HasPubSub, call: &mut Call<'_>) -> CommandResult {
    if call.part.is_some() {
        return channels(host, call, Kind::Pattern);
    }
    let patterns = host.pubsub().names(Kind::Pattern).count();
    call.client.reply_mut().integer(patterns as i64);
    Ok(())
}
