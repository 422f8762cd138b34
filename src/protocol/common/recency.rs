//! Chooses which lost members to contact.

use rand::Rng;
use rand::seq::IndexedRandom;

/// The size of the smallest sampled prefix, and the growth from one prefix to the next.
const PREFIX_MIN: usize = 4;
const PREFIX_GROWTH: usize = 8;

/// Draws `count` items from `latest_first`, and as many from each of a few of its prefixes. The
/// members lost last are the most likely to be running, and hundreds of older ones must not hide
/// them.
pub fn favour_latest<T: Copy + Ord>(
    latest_first: &[T],
    count: usize,
    rng: &mut impl Rng,
) -> Vec<T> {
    let all = latest_first.len();
    let prefixes = std::iter::successors(Some(PREFIX_MIN), |size| Some(size * PREFIX_GROWTH));
    let mut drawn = Vec::new();
    // A prefix that covers more than half of the list would add little to the draw from the whole list.
    for size in prefixes.take_while(|size| 2 * size <= all).chain([all]) {
        drawn.extend(latest_first[..size].sample(rng, count));
    }
    drawn.sort_unstable();
    drawn.dedup();
    drawn
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::Xoshiro256PlusPlus;

    use super::*;

    #[test]
    fn every_draw_has_a_recent_item_and_every_item_is_drawn_eventually() {
        let rng = &mut Xoshiro256PlusPlus::seed_from_u64(1);
        let items: Vec<usize> = (0..600).collect();
        let mut seen = vec![false; items.len()];
        for _ in 0..10_000 {
            let drawn = favour_latest(&items, 1, rng);
            assert!(drawn[0] < PREFIX_MIN && drawn.len() <= 4, "{drawn:?}");
            drawn.into_iter().for_each(|item| seen[item] = true);
        }
        assert!(seen.into_iter().all(|it| it));
        assert_eq!(favour_latest(&items[..7], 1, rng).len(), 1);
    }
}
