//! Decides which transactions may hold which cores. It is a state machine without threads or I/O.
//!
//! A core has at most one *claim*, which names all cores that it needs and is granted as a whole. Claims without a common
//! core do not wait for each other. The others are granted in the order in which they were made.
//!
//! A claim on [all cores](CoreSet::ALL) may never come to most of them. So while one is granted, a *brief* claim passes it if
//! it needs no core that the other has *reached*. In return, the first has to wait when it reaches a core of the second. That
//! is no deadlock, because a brief claim waits for no other once it is granted.
//!
//! Any other claim can grow to all cores in the middle of its transaction. It *keeps* its own while it waits, and must give
//! them up if an earlier one that has grown reaches them.

use base::probe::{self, Mark};

/// The most cores of a process, in words of a [`CoreSet`].
const WORDS: usize = 16;

/// A set of cores, as a transaction claims it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CoreSet {
    words: [u64; WORDS],
    /// The transaction may be suspended, and keep them for any time.
    may_last: bool,
}

impl CoreSet {
    /// For a transaction that may come to any core. It differs from a set that happens to name every core of a process.
    pub const ALL: CoreSet = CoreSet { words: [u64::MAX; WORDS], may_last: true };

    /// Whether `core` is in it.
    #[inline]
    pub fn contains(&self, core: u16) -> bool {
        self.words[usize::from(core / 64)] >> (core % 64) & 1 != 0
    }

    /// Adds the cores of `other`. It stays brief only if that is.
    pub fn add(&mut self, other: &CoreSet) {
        self.words.iter_mut().zip(other.words).for_each(|(own, other)| *own |= other);
        self.may_last |= other.may_last;
    }

    /// The same cores, for a transaction that may be suspended.
    pub fn lasting(self) -> CoreSet {
        CoreSet { may_last: true, ..self }
    }

    /// Whether its transaction is never suspended.
    #[inline]
    pub fn is_brief(&self) -> bool {
        !self.may_last
    }

    fn overlaps(&self, other: &CoreSet) -> bool {
        self.words.iter().zip(other.words).any(|(own, other)| own & other != 0)
    }
}

impl Extend<u16> for CoreSet {
    #[inline]
    fn extend<I: IntoIterator<Item = u16>>(&mut self, cores: I) {
        cores.into_iter().for_each(|core| self.words[usize::from(core / 64)] |= 1 << (core % 64));
    }
}

impl FromIterator<u16> for CoreSet {
    fn from_iter<I: IntoIterator<Item = u16>>(cores: I) -> CoreSet {
        let mut set = CoreSet::default();
        set.extend(cores);
        set
    }
}

struct Claim {
    owner: u16,
    cores: CoreSet,
    /// If these are all: those to which it has come.
    reached: CoreSet,
    is_granted: bool,
    /// It has these even before it is granted.
    keeps_reached: bool,
}

impl Claim {
    /// Whether its owner may be in the middle of a script, which later requests must not see. That holds even while it waits.
    fn may_be_in_script(&self) -> bool {
        self.cores == CoreSet::ALL
    }

    /// Whether it keeps a claim away from `cores`, once it is granted.
    fn excludes(&self, cores: &CoreSet) -> bool {
        if self.cores == CoreSet::ALL && cores.is_brief() { &self.reached } else { &self.cores }
            .overlaps(cores)
    }
}

/// The claims of all cores, oldest first.
pub struct Claims(Vec<Claim>);

impl Claims {
    /// No claims. It never allocates again, so any thread may change it.
    pub fn new(cores: usize) -> Claims {
        Claims(Vec::with_capacity(cores))
    }

    /// Makes a claim for `owner`, or adds to the one for which it waits. Returns whether a new claim is granted at once.
    pub fn ask(&mut self, owner: u16, cores: &CoreSet) -> bool {
        if let Some(claim) = self.0.iter_mut().find(|claim| claim.owner == owner) {
            if !claim.is_granted {
                claim.cores.add(cores);
            }
            return false;
        }
        let is_granted = !self.0.iter().any(|claim| claim.cores.overlaps(cores));
        let reached = CoreSet::from_iter([owner]);
        self.0.push(Claim { owner, cores: *cores, reached, is_granted, keeps_reached: false });
        is_granted
    }

    /// Whether `owner` has a claim that is granted.
    pub fn is_granted(&self, owner: u16) -> bool {
        self.0.iter().any(|claim| claim.owner == owner && claim.is_granted)
    }

    /// Whether a claim on `cores` would wait, directly or behind others, for one whose owner `is_stalled`.
    pub fn is_behind(&self, cores: &CoreSet, is_stalled: impl Fn(u16) -> bool) -> bool {
        let mut needed = *cores;
        self.0.iter().rev().any(|claim| {
            let is_in_the_way = claim.cores.overlaps(&needed);
            if is_in_the_way && !claim.is_granted {
                needed.add(&claim.cores);
            }
            is_in_the_way && is_stalled(claim.owner)
        })
    }

    /// Adds to the granted claim of `owner`, unless another has one of these cores. To wait for that could be a deadlock.
    pub fn widen(&mut self, owner: u16, cores: &CoreSet) -> bool {
        let mut passed = self.0.iter().take_while(|claim| claim.owner != owner);
        let is_free = self.is_free_for(owner, cores)
            && !passed.any(|claim| claim.may_be_in_script() && cores.contains(claim.owner));
        self.0
            .iter_mut()
            .filter(|claim| is_free && claim.owner == owner)
            .for_each(|claim| claim.cores.add(cores));
        is_free
    }

    /// Makes a claim on all cores for `owner`. If it has a granted one, it keeps those cores, and comes before the claims that
    /// keep none. Calls `grant` as [`Claims::end`] does.
    pub fn widen_to_all(&mut self, owner: u16, grant: impl FnMut(u16)) {
        let kept = self.0.iter().position(|claim| claim.owner == owner).map(|at| self.0.remove(at).cores);
        let (reached, keeps_reached) = (kept.unwrap_or(CoreSet::from_iter([owner])), kept.is_some());
        let place = self.0.iter().take_while(|claim| claim.keeps_reached || !keeps_reached).count();
        self.0.insert(place, Claim { owner, cores: CoreSet::ALL, reached, is_granted: false, keeps_reached });
        self.grant_waiting(grant);
    }

    /// The owners of the waiting claims that must give up the cores which they keep.
    pub fn in_the_way(&self) -> impl Iterator<Item = u16> {
        let keeping = self.0.iter().filter(|claim| claim.keeps_reached && !claim.is_granted);
        keeping
            .filter(|claim| self.on_all_cores().is_some_and(|first| first.reached.overlaps(&claim.reached)))
            .map(|claim| claim.owner)
    }

    fn is_free_for(&self, owner: u16, cores: &CoreSet) -> bool {
        let mut others = self.0.iter().filter(|claim| claim.owner != owner);
        !others.any(|claim| (claim.is_granted || claim.keeps_reached) && claim.excludes(cores))
    }

    /// Notes that the claim of `owner` has come to `cores`. Returns whether all others have left them.
    pub fn reach(&mut self, owner: u16, cores: &CoreSet) -> bool {
        self.0.iter_mut().filter(|claim| claim.owner == owner).for_each(|claim| claim.reached.add(cores));
        self.is_free_for(owner, cores)
    }

    fn on_all_cores(&self) -> Option<&Claim> {
        self.0.iter().find(|claim| claim.is_granted && claim.cores == CoreSet::ALL)
    }

    /// The owner of the granted claim on all cores.
    pub fn owner_of_all(&self) -> Option<u16> {
        self.on_all_cores().map(|claim| claim.owner)
    }

    /// Whether there is such a claim, and one on `cores` could pass it.
    pub fn can_pass(&self, cores: &CoreSet) -> bool {
        self.on_all_cores().is_some_and(|claim| !claim.excludes(cores))
    }

    /// Grants the claims that pass it, in their order, and calls `grant` with their owners.
    pub fn let_pass(&mut self, mut grant: impl FnMut(u16)) {
        let Some(mut reached) = self.on_all_cores().map(|claim| claim.reached) else { return };
        self.0.iter().filter(|claim| claim.may_be_in_script()).for_each(|claim| reached.add(&claim.reached));
        let can_pass = |claim: &Claim| claim.cores.is_brief() && !claim.cores.overlaps(&reached);
        let mut taken = CoreSet::default();
        let passing = self.0.iter().filter(|claim| claim.is_granted && claim.cores.is_brief());
        passing.for_each(|claim| taken.add(&claim.cores));
        grant_in_order(self.0.iter_mut().filter(|claim| can_pass(claim)), taken, |owner| {
            probe::mark(Mark::TransactionPassesScript);
            grant(owner);
        });
    }

    /// Ends the claim of `owner`, granted or not. Calls `grant` with the owner of each claim that is granted now.
    pub fn end(&mut self, owner: u16, grant: impl FnMut(u16)) {
        self.0.retain(|claim| claim.owner != owner);
        self.grant_waiting(grant);
    }

    fn grant_waiting(&mut self, grant: impl FnMut(u16)) {
        let mut taken = CoreSet::default();
        self.0.iter().filter(|claim| claim.is_granted).for_each(|claim| taken.add(&claim.cores));
        grant_in_order(self.0.iter_mut(), taken, grant);
    }
}

/// Grants those of the waiting `claims` that need no core which is `taken`, or which an earlier one needs.
fn grant_in_order<'a>(
    claims: impl Iterator<Item = &'a mut Claim>,
    mut taken: CoreSet,
    mut grant: impl FnMut(u16),
) {
    for claim in claims.filter(|claim| !claim.is_granted) {
        claim.is_granted = !taken.overlaps(&claim.cores);
        taken.add(&claim.cores);
        if claim.is_granted {
            grant(claim.owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(claims: &mut Claims, owner: u16) -> Vec<u16> {
        let mut granted = Vec::new();
        claims.end(owner, |core| granted.push(core));
        granted
    }

    #[test]
    fn claims_wait_only_for_earlier_ones_with_a_common_core() {
        let claims = &mut Claims::new(8);
        assert!(claims.ask(0, &CoreSet::from_iter([0, 1])) && claims.ask(2, &CoreSet::from_iter([2, 1023])));
        assert!(!claims.ask(4, &CoreSet::ALL));
        assert!(!claims.ask(5, &CoreSet::from_iter([5, 6])) && !claims.ask(7, &CoreSet::from_iter([7, 0])));
        assert_eq!([0, 2, 4].map(|owner| end(claims, owner)), [vec![], vec![4], vec![5, 7]]);
    }

    #[test]
    fn a_stalled_owner_holds_up_those_who_wait_for_it_and_those_behind_them() {
        let claims = &mut Claims::new(8);
        assert!(claims.ask(0, &CoreSet::from_iter([0, 1])) && !claims.ask(2, &CoreSet::from_iter([1, 2])));
        assert!(claims.ask(3, &CoreSet::from_iter([3, 4])));
        let is_behind = |core| claims.is_behind(&CoreSet::from_iter([core, 7]), |owner| owner == 0);
        assert_eq!([1, 2, 4, 5].map(is_behind), [true, true, false, false]);
    }

    #[test]
    fn a_claim_grows_only_by_cores_that_nobody_has() {
        let claims = &mut Claims::new(8);
        assert!(claims.ask(0, &CoreSet::from_iter([0, 1])) && !claims.ask(2, &CoreSet::from_iter([1, 2])));
        assert!(claims.ask(3, &CoreSet::from_iter([3])));
        assert!(!claims.widen(3, &CoreSet::from_iter([1])) && claims.widen(3, &CoreSet::from_iter([2])));
        assert_eq!([0, 3].map(|owner| end(claims, owner)), [vec![], vec![2]]);
    }

    #[test]
    fn a_claim_that_grows_to_all_cores_keeps_its_own_until_an_earlier_one_reaches_them() {
        let (claims, set, mut granted) = (&mut Claims::new(8), CoreSet::from_iter::<[u16; 2]>, Vec::new());
        assert!(claims.ask(0, &set([0, 1]).lasting()) && claims.ask(2, &set([2, 3]).lasting()));
        assert!(claims.ask(4, &set([4, 5])) && !claims.ask(6, &set([6, 3])));
        [7, 0, 2].into_iter().for_each(|owner| claims.widen_to_all(owner, |core| granted.push(core)));
        assert!(!claims.widen(4, &set([4, 1])));
        assert_eq!([granted, end(claims, 4), passing(claims)], [vec![], vec![0], vec![]]);
        assert!(claims.reach(0, &set([0, 5])) && claims.in_the_way().count() == 0);
        assert!(!claims.reach(0, &set([0, 3])) && claims.in_the_way().eq([2]));
        assert!(end(claims, 2).is_empty() && claims.reach(0, &set([0, 3])));
        assert_eq!([0, 6].map(|owner| end(claims, owner)), [vec![6], vec![7]]);
    }

    fn passing(claims: &mut Claims) -> Vec<u16> {
        let mut granted = Vec::new();
        claims.let_pass(|core| granted.push(core));
        granted
    }

    #[test]
    fn brief_claims_pass_one_on_all_cores_where_that_has_not_been() {
        let (claims, set) = (&mut Claims::new(10), CoreSet::from_iter::<[u16; 2]>);
        assert!(claims.ask(0, &CoreSet::ALL) && claims.reach(0, &set([0, 1])));
        let waiting = [
            CoreSet::ALL,
            set([3, 1]),
            set([4, 5]).lasting(),
            set([5, 3]),
            set([6, 5]),
            set([7, 8]),
            set([9, 2]),
        ];
        [2, 3, 4, 5, 6, 7, 9]
            .into_iter()
            .zip(waiting)
            .for_each(|(owner, cores)| assert!(!claims.ask(owner, &cores)));
        assert_eq!(passing(claims), [5, 7]);
        assert!(claims.widen(7, &set([7, 4])) && !claims.widen(7, &set([7, 1])));
        assert!(!claims.widen(7, &set([7, 2])), "it waits for all cores");
        assert!(!claims.reach(0, &set([0, 3])));
        assert_eq!([end(claims, 5), passing(claims)], [vec![], vec![6]]);
        assert!(claims.reach(0, &set([0, 3])));
        assert_eq!([0, 6, 7].map(|owner| end(claims, owner)), [vec![], vec![], vec![2]]);
    }

    #[test]
    fn a_claim_on_all_cores_is_not_passed_while_it_waits() {
        let (claims, set) = (&mut Claims::new(8), CoreSet::from_iter::<[u16; 2]>);
        assert!(claims.ask(2, &set([2, 3])) && !claims.ask(0, &CoreSet::ALL) && !claims.ask(4, &set([4, 5])));
        assert_eq!([passing(claims), end(claims, 2), passing(claims)], [vec![], vec![0], vec![4]]);
    }
}
