//! Suggestions for misspelt words ("did you mean"), for error messages such as those about a descriptor's keys or a
//! URL's scheme.

use strsim::levenshtein;

/// Returns the word in `known` that is nearest to `word` by edit distance, ignoring case. A candidate may need one
/// edit, plus one for every three of its characters.
pub fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    const WORD_CHARS_MAX: usize = 64;
    if word.chars().count() > WORD_CHARS_MAX {
        return None;
    }
    let word = word.to_lowercase();
    known
        .iter()
        .map(|&candidate| (levenshtein(&word, &candidate.to_lowercase()), candidate))
        .filter(|&(distance, candidate)| {
            // The second condition keeps a short word from matching by having all its characters replaced.
            distance <= candidate.chars().count() / 3 + 1 && distance < word.len()
        })
        .min_by_key(|&(distance, _)| distance)
        .map(|(_, candidate)| candidate)
}

/// Returns the URL scheme in `known` that is at most one edit away, or two if `scheme` has five letters or
/// more.
pub(crate) fn near_scheme<'a>(scheme: &str, known: &[&'a str]) -> Option<&'a str> {
    let edits_max = if scheme.len() >= 5 { 2 } else { 1 };
    let distances = known.iter().map(|&candidate| (levenshtein(scheme, candidate), candidate));
    distances
        .filter(|&(edits, candidate)| edits <= edits_max && edits < candidate.len())
        .min_by_key(|&(edits, _)| edits)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_near_words_are_suggested() {
        let keys = ["id", "dataset_id", "block_range", "files", "priority"];
        assert_eq!(nearest("datasetid", &keys), Some("dataset_id"));
        assert_eq!(nearest("blockRange", &keys), Some("block_range"));
        assert_eq!(nearest("file", &keys), Some("files"));
        assert_eq!(nearest("ID", &keys), Some("id"));
        assert_eq!(nearest("colour", &keys), None);
        assert_eq!(nearest("", &keys), None);
    }

    #[test]
    fn a_slip_of_the_finger_is_undone_and_another_scheme_is_left_alone() {
        let known = ["abfs", "az", "gs", "http", "https", "s3"];
        for (scheme, near) in [
            ("htps", Some("https")),
            ("hhtp", Some("http")),
            ("htttpss", Some("https")),
            ("gcs", Some("gs")),
            ("s4", Some("s3")),
            ("ftp", None),
            ("gopher", None),
            ("x", None),
        ] {
            assert_eq!(near_scheme(scheme, &known), near, "{scheme}");
        }
    }
}
