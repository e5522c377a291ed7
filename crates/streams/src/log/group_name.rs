//! The consumer that stands for a group of readers in a log.

use std::fmt::Write;

use rtrans::Reader;
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::Error;

/// The two beginnings keep a group apart from other consumers, such as the sealer. The second one is for a name that
/// had to be changed.
const AS_IT_IS: &str = "kafka.";
const CHANGED: &str = "kafka_";

/// So many bytes are left of the 64 that the name of a consumer may have, without and with a digest of 8 bytes.
const NAME_BYTES_MAX: usize = 58;
const SHORTENED_BYTES_MAX: usize = 41;

/// Returns the name of a group's consumer. A group may have any name, and no two groups get the same consumer.
pub fn consumer_of(group: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if group.len() <= NAME_BYTES_MAX && group.chars().all(is_plain) {
        return format!("{AS_IT_IS}{group}");
    }
    let plain = group.chars().map(|letter| if is_plain(letter) { letter } else { '_' });
    let mut name = format!("{CHANGED}{}-", plain.take(SHORTENED_BYTES_MAX).collect::<String>());
    for byte in Sha256::digest(group).iter().take(8) {
        let _cannot_fail = write!(name, "{byte:02x}");
    }
    name
}

/// Returns the group of a consumer, unless its name had to be changed.
pub(crate) fn group_of(consumer: &str) -> Option<&str> {
    consumer.strip_prefix(AS_IT_IS)
}

/// Returns whether a consumer has the position of a Kafka group.
pub fn is_of_group(consumer: &str) -> bool {
    consumer.starts_with(AS_IT_IS) || consumer.starts_with(CHANGED)
}

/// Fails if Kafka's clients use the log. Only some of them notice that a rollback gives offsets to other records.
pub(crate) fn expect_no_topic(log: &Reader) -> Result<(), Error> {
    let is_produced = log.tail(1).flatten().any(|last| Envelope::is_type(last.type_no));
    if is_produced || log.consumers()?.iter().any(|consumer| is_of_group(&consumer.name)) {
        return Err(Error::Unseen(
            "Kafka's clients use this stream, and some would not notice that its last records are replaced"
                .to_owned(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_group_gets_a_consumer_of_its_own() {
        assert_eq!(consumer_of("sealer"), "kafka.sealer");
        let names = ["a b", "a/b", "a_b", &"é".repeat(99), &"x".repeat(58), &"x".repeat(59), &"x".repeat(60)]
            .map(consumer_of);
        assert!(
            names.iter().all(|name| name.len() <= 64 && name.is_ascii() && is_of_group(name)),
            "{names:?}"
        );
        assert_eq!(names.iter().collect::<std::collections::HashSet<_>>().len(), names.len());
    }
}
