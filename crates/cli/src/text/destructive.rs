//! The names that no "did you mean" may propose, because people follow such a hint without reading the help.

use data_manager::suggestion::nearest;

/// The commands, options, settings and HTTP parameters that delete or give up data, or that skip a safety check. A name
/// counts wherever it appears.
const DESTRUCTIVE: &[&str] = &[
    "accept-clock",
    "accept-loss",
    "break",
    "cancel",
    "drain",
    "drop-column",
    "erase",
    "expire",
    "force",
    "give-up",
    "grace",
    "group-expiry",
    "kafka-accept-replicas",
    "keep",
    "repair",
    "replace",
    "replica",
    "rm",
    "rm-consumer",
    "take-over",
    "trim",
    "truncate",
    "yes",
];

/// Accepts an option with or without its dashes.
pub(crate) fn is_destructive(name: &str) -> bool {
    DESTRUCTIVE.contains(&name.trim_start_matches('-').replace('_', "-").as_str())
}

/// Returns the known name that `word` probably means, unless that name is destructive.
pub fn nearest_harmless<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    nearest(word, known).filter(|name| !is_destructive(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_harmless_names_are_proposed() {
        let known = ["expire", "force", "follow", "take_over"];
        assert_eq!(nearest_harmless("folow", &known), Some("follow"));
        for word in ["expires", "forse", "takeover"] {
            assert!(nearest(word, &known).is_some());
            assert_eq!(nearest_harmless(word, &known), None);
        }
    }
}
