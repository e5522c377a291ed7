//! The random numbers of a simulation, which decide what a crash leaves, and what a test does next. They
//! depend on a seed alone: no time, no address and no hash order may affect a simulation.

/// A pseudo-random number generator whose output depends only on its seed, and is the same on every machine.
///
/// This is `SplitMix64`: small, fast, and good with every seed. It must not be used for secrets.
///
/// ```
/// use host::sim::Random;
///
/// let mut one = Random::new(7);
/// let mut other = Random::new(7);
/// assert_eq!(one.next(), other.next());
/// assert!(one.below(6) < 6);
/// ```
///
/// Source: Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators" (2014).
#[derive(Clone, Debug, Default)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Returns the next number.
    #[expect(
        clippy::should_implement_trait,
        reason = "it never ends, and an iterator's adapters would copy it"
    )]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`, or 0 if the bound is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next().checked_rem(bound).unwrap_or(0)
    }

    /// Returns true with a probability of `1 / times`.
    pub fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns true with a probability of `cases / 4`.
    pub(super) fn chance_in_four(&mut self, cases: u64) -> bool {
        self.below(4) < cases
    }
}
