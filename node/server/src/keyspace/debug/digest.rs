//! DEBUG DIGEST and DEBUG DIGEST-VALUE: the digests of a core, and how those of several cores are combined.

use base::key_slot;
use commands::Args;
use resp::Reply;
pub use store::serialize::digest::Digest;
use store::{Databases, DbIndex};

use crate::keyspace::Data;

/// The digest of all keys and values in `databases`.
fn digest_of_keys(databases: &Databases) -> Digest {
    let mut all = Digest::default();
    for (db, keys) in databases.each() {
        for (_, entry) in keys.iter() {
            let mut one = Digest::default();
            if db != 0 {
                one.push(&db.to_be_bytes());
            }
            one.push(entry.key());
            one.push_value(entry);
            all.add_group(&one);
        }
    }
    all
}

/// This core's digests for DEBUG DIGEST (one, of all its keys) or DEBUG DIGEST-VALUE key [key ...] (one per key). The
/// digest of a missing key is zero, so the digests of several cores can be combined with XOR.
pub fn digests(data: &Data, db: DbIndex, args: &Args<'_>) -> Vec<Digest> {
    let value = |key: &&[u8]| {
        data.keys().get_in(db, key_slot(key), key).map_or_else(Digest::default, Digest::of_value)
    };
    if is_of_values(args) { args[2..].iter().map(value).collect() } else { vec![digest_of_keys(data.keys())] }
}

fn is_of_values(args: &Args<'_>) -> bool {
    args.is(1, "digest-value")
}

/// Combines the digests of another core.
pub fn merge(own: &mut [Digest], others: &[Digest]) {
    own.iter_mut().zip(others).for_each(|(own, other)| own.join(other));
}

/// Writes the reply.
pub fn write(digests: &[Digest], args: &Args<'_>, reply: &mut Reply) {
    if is_of_values(args) {
        reply.array(digests.len());
        return digests.iter().for_each(|digest| reply.simple(&digest.hex()));
    }
    let mut all = Digest::default();
    for digest in digests.iter().filter(|digest| **digest != Digest::default()) {
        // The database number.
        all.push(&0u32.to_be_bytes());
        all.join(digest);
    }
    reply.simple(&all.hex());
}
