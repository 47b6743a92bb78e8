//! Decides which transactions may hold which cores. It is a state machine without threads or I/O.
//!
//! A core has at most one *claim*, which names all cores that it needs and is granted as a whole. Claims without a common
//! core do not wait for each other. The others are granted in the order in which they were made.

/// The most cores of a process, in words of a [`CoreSet`].
const WORDS: usize = 16;

/// A set of cores.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CoreSet([u64; WORDS]);

impl CoreSet {
    /// For a transaction that may come to any core. It differs from a set that happens to name every core of a process.
    pub const ALL: CoreSet = CoreSet([u64::MAX; WORDS]);

    /// Whether `core` is in it.
    #[inline]
    pub fn contains(&self, core: u16) -> bool {
        self.0[usize::from(core / 64)] >> (core % 64) & 1 != 0
    }

    /// Adds the cores of `other`.
    pub fn add(&mut self, other: &CoreSet) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    fn overlaps(&self, other: &CoreSet) -> bool {
        self.0.iter().zip(other.0).any(|(own, other)| own & other != 0)
    }
}

impl Extend<u16> for CoreSet {
    #[inline]
    fn extend<I: IntoIterator<Item = u16>>(&mut self, cores: I) {
        cores.into_iter().for_each(|core| self.0[usize::from(core / 64)] |= 1 << (core % 64));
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
    is_granted: bool,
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
        self.0.push(Claim { owner, cores: *cores, is_granted });
        is_granted
    }

    /// Adds to the granted claim of `owner`, unless another has one of these cores. To wait for that could be a deadlock.
    pub fn widen(&mut self, owner: u16, cores: &CoreSet) -> bool {
        let is_in_the_way =
            |claim: &Claim| claim.is_granted && claim.owner != owner && claim.cores.overlaps(cores);
        let is_free = !self.0.iter().any(is_in_the_way);
        self.0
            .iter_mut()
            .filter(|claim| is_free && claim.owner == owner)
            .for_each(|claim| claim.cores.add(cores));
        is_free
    }

    /// Ends the claim of `owner`, granted or not. Calls `grant` with the owner of each claim that is granted now.
    pub fn end(&mut self, owner: u16, mut grant: impl FnMut(u16)) {
        self.0.retain(|claim| claim.owner != owner);
        let mut taken = CoreSet::default();
        self.0.iter().filter(|claim| claim.is_granted).for_each(|claim| taken.add(&claim.cores));
        for claim in self.0.iter_mut().filter(|claim| !claim.is_granted) {
            claim.is_granted = !taken.overlaps(&claim.cores);
            taken.add(&claim.cores);
            if claim.is_granted {
                grant(claim.owner);
            }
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
    fn a_claim_grows_only_by_cores_that_nobody_has() {
        let claims = &mut Claims::new(8);
        assert!(claims.ask(0, &CoreSet::from_iter([0, 1])) && !claims.ask(2, &CoreSet::from_iter([1, 2])));
        assert!(claims.ask(3, &CoreSet::from_iter([3])));
        assert!(!claims.widen(3, &CoreSet::from_iter([1])) && claims.widen(3, &CoreSet::from_iter([2])));
        assert_eq!([0, 3].map(|owner| end(claims, owner)), [vec![], vec![2]]);
    }
}
