//! "Did you mean" suggestions.

/// The candidate most similar to `word`, if it is close enough to be a likely typo.
pub(crate) fn nearest<'a>(
    word: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let word = word.to_ascii_lowercase();
    // A third of the letters may be wrong, and two even in a short word.
    let distance_max = (word.len() / 3).max(2);
    candidates
        // The distance is at least the difference in length, and its cost grows with that of `word`.
        .filter(|candidate| word.len().abs_diff(candidate.len()) <= distance_max)
        .map(|candidate| (strsim::osa_distance(&word, candidate), candidate))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_word_is_suggested() {
        let words = ["probe_period", "push_rate", "join"];
        let near = |word| nearest(word, words.into_iter());
        assert_eq!(near("probe-period"), Some("probe_period"));
        assert_eq!(near("JOIN"), Some("join"));
        assert_eq!(near("jion"), Some("join"));
        assert_eq!(near("encryption"), None);
        assert_eq!(near("joiner"), Some("join"));
        assert_eq!(near(&"join".repeat(1000)), None);
    }
}
