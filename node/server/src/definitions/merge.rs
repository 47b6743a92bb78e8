//! What the process has, given what each of its cores stores.

use std::collections::BTreeMap;

/// The cores of the highest rank decide.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// It has neither slots nor peers.
    #[default]
    Alone,
    /// A master without slots, or a replica without a link.
    Idle,
    Replica,
    /// A master with slots.
    Owner,
}

/// By name: the code, and when a command brought it to this process.
pub type Libraries = BTreeMap<String, (Vec<u8>, u64)>;

/// What one core stores.
#[derive(Default)]
pub struct Holding {
    pub rank: Rank,
    pub since_ms: u64,
    pub libraries: Libraries,
    /// The libraries that a client has loaded or deleted on this core alone.
    pub unshared: Vec<String>,
}

/// Keeps all that any deciding core has, because its keys may need it. Of two versions of a library, the one that arrived
/// later wins. Otherwise the core does that has had its rank for longer, and then the first one.
pub fn merge(mut cores: Vec<Holding>) -> Libraries {
    cores.sort_by_key(|core| core.since_ms);
    let highest = cores.iter().map(|core| core.rank).max();
    let mut libraries = BTreeMap::new();
    for core in cores.iter().filter(|core| Some(core.rank) == highest) {
        for (name, library) in &core.libraries {
            let known = libraries.entry(name).or_insert(library);
            *known = if library.1 > known.1 { library } else { known };
        }
    }
    for core in &cores {
        for name in &core.unshared {
            match core.libraries.get(name) {
                Some(library) => libraries.insert(name, library),
                None => libraries.remove(name),
            };
        }
    }
    libraries.into_iter().map(|(name, library)| (name.clone(), library.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn core(rank: Rank, libraries: &[(&str, &str, u64)]) -> Holding {
        let libraries = libraries.iter().map(|&(name, code, ms)| (name.into(), (code.into(), ms))).collect();
        Holding { rank, libraries, ..Holding::default() }
    }

    #[test]
    fn the_owners_decide_and_lose_no_library() {
        let promoted = core(Rank::Owner, &[("a", "new", 7), ("b", "theirs", 0), ("c", "only", 0)]);
        let cores = vec![
            Holding { since_ms: 9, ..promoted },
            core(Rank::Owner, &[("a", "old", 5), ("b", "ours", 0), ("deleted", "", 0)]),
            core(Rank::Replica, &[("a", "foreign", 8), ("d", "foreign", 8)]),
            Holding { unshared: vec!["deleted".into()], ..core(Rank::Idle, &[]) },
        ];
        assert_eq!(
            merge(cores),
            core(Rank::Owner, &[("a", "new", 7), ("b", "ours", 0), ("c", "only", 0)]).libraries
        );
    }
}
