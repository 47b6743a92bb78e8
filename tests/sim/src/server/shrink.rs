//! Makes a failed run smaller, by leaving out steps as long as the same check fails.

use kernel::Outcome;

use super::seed::Replay;

/// A smaller run in which the same check fails as in `outcome`, the result of `seed`.
pub fn shrink(seed: u64, mut outcome: Outcome) -> (Replay, Outcome) {
    let check = |outcome: &Outcome| outcome.failure.as_ref().map(|failure| failure.check);
    let all = (0..Replay { seed, steps: None }.plan().steps.len()).collect();
    let steps = fewest(all, |steps| {
        let tried = Replay { seed, steps: Some(steps.to_vec()) }.run(false);
        let fails = check(&tried) == check(&outcome);
        if fails {
            outcome = tried;
        }
        fails
    });
    (Replay { seed, steps: Some(steps) }, outcome)
}

/// Removes halves of `steps`, then quarters and so on, while the rest `fails`. No single step of the result can go.
fn fewest(mut steps: Vec<usize>, mut fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let mut chunk = steps.len().div_ceil(2);
    while chunk > 0 {
        let (before, mut end) = (steps.len(), steps.len());
        // From the back: leaving out a late step does not change what happens before it.
        while end > 0 {
            let start = end.saturating_sub(chunk);
            let rest = [&steps[..start], &steps[end..]].concat();
            if fails(&rest) {
                steps = rest;
            }
            end = start;
        }
        chunk = if chunk == 1 && steps.len() < before { 1 } else { chunk / 2 };
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_matter_stay() {
        let needs = |needed: &'static [usize]| {
            fewest((0..40).collect(), |steps| needed.iter().all(|step| steps.contains(step)))
        };
        for needed in [&[][..], &[0], &[39], &[3, 17, 18, 31]] {
            assert_eq!(needs(needed), needed);
        }
    }
}
