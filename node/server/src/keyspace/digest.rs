//! DEBUG DIGEST and DEBUG DIGEST-VALUE: the digests of a core, and how those of several cores are combined.

use std::collections::BTreeMap;

use base::key_slot;
use commands::Args;
use resp::Reply;
use store::serialize::digest::Digest;
use store::{DbIndex, Keyspace};

use crate::keyspace::Data;

/// The digests of a core: by database for DEBUG DIGEST, and by argument for DEBUG DIGEST-VALUE. What is missing counts as
/// zero, so those of several cores can be combined with XOR.
pub type Digests = BTreeMap<usize, Digest>;

/// The digest of all keys and values of a database.
fn digest_of_keys(keys: &Keyspace) -> Digest {
    let mut all = Digest::default();
    for (_, entry) in keys.iter() {
        let mut one = Digest::default();
        one.push(entry.key());
        one.push_value(entry);
        all.add_group(&one);
    }
    all
}

/// This core's digests for DEBUG DIGEST, or for DEBUG DIGEST-VALUE key [key ...].
pub fn digests(data: &Data, db: DbIndex, args: &Args<'_>) -> Digests {
    if !is_of_values(args) {
        let in_use = data.keys().each().filter(|(_, keys)| !keys.is_empty());
        return in_use.map(|(db, keys)| (usize::from(db), digest_of_keys(keys))).collect();
    }
    let value = |key: &&[u8]| {
        data.keys().get_in(db, key_slot(key), key).map_or_else(Digest::default, Digest::of_value)
    };
    args[2..].iter().map(value).enumerate().collect()
}

fn is_of_values(args: &Args<'_>) -> bool {
    args.is(1, "digest-value")
}

/// Combines the digests of another core.
pub fn merge(own: &mut Digests, others: &Digests) {
    others.iter().for_each(|(place, other)| own.entry(*place).or_default().join(other));
}

/// Writes the reply.
pub fn write(digests: &Digests, args: &Args<'_>, reply: &mut Reply) {
    if is_of_values(args) {
        reply.array(digests.len());
        return digests.values().for_each(|digest| reply.simple(&digest.hex()));
    }
    let mut all = Digest::default();
    for (db, digest) in digests {
        all.push(&(*db as u32).to_be_bytes());
        all.join(digest);
    }
    reply.simple(&all.hex());
}
