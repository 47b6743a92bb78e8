//! Random choices for plans and steps.

use std::time::Duration;

use base::Random;

/// A source of choices. The same seed gives the same choices.
pub struct Dice(Random);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Random::new(Random::new(seed).next_u64()))
    }

    /// A seed for other dice.
    pub fn seed(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    /// A number from `least` to `most`, both included.
    pub fn between(&mut self, least: usize, most: usize) -> usize {
        least + self.below(most - least + 1)
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// One of `choices`, each as often as its weight says.
    pub fn weighted<T: Copy>(&mut self, choices: &[(T, usize)]) -> T {
        let mut rest = self.below(choices.iter().map(|(_, weight)| weight).sum());
        for (choice, weight) in choices {
            if rest < *weight {
                return *choice;
            }
            rest -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }

    /// A number from `least`, which is not 0, to `most`. All orders of magnitude are about equally likely.
    pub fn scale(&mut self, least: usize, most: usize) -> usize {
        let from = least << self.below((most / least).ilog2() as usize + 1);
        self.between(from, most.min(2 * from))
    }

    /// A time, drawn by [`Dice::scale`] from two numbers of microseconds.
    pub fn micros(&mut self, least: usize, most: usize) -> Duration {
        Duration::from_micros(self.scale(least, most) as u64)
    }
}
