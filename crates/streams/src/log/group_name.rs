//! Maps Kafka consumer group names to the names of log consumers.

use std::fmt::Write;

use rtrans::Reader;
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::{Error, Unconsumed};

/// The prefix of a Kafka group's consumer name, which separates it from other consumers of the log, such as the sealer.
const VERBATIM_PREFIX: &str = "kafka.";
/// The prefix of a Kafka group's consumer name if the group's name had to be sanitized or shortened.
const SANITIZED_PREFIX: &str = "kafka_";

/// The longest group name that fits into a consumer name, which has at most 64 bytes including the prefix `kafka.`.
const NAME_BYTES_MAX: usize = 58;
/// How many bytes of a sanitized group name fit between the prefix `kafka_` and the hash suffix (a hyphen and 16 hex
/// digits).
const SHORTENED_BYTES_MAX: usize = 41;

/// Returns the consumer name for a Kafka group. Any group name is accepted, and different groups get different
/// consumers.
pub fn consumer_for_group(group: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if group.len() <= NAME_BYTES_MAX && group.chars().all(is_plain) {
        return format!("{VERBATIM_PREFIX}{group}");
    }
    let plain = group.chars().map(|letter| if is_plain(letter) { letter } else { '_' });
    let mut name = format!("{SANITIZED_PREFIX}{}-", plain.take(SHORTENED_BYTES_MAX).collect::<String>());
    for byte in Sha256::digest(group).iter().take(8) {
        let _cannot_fail = write!(name, "{byte:02x}");
    }
    name
}

/// Returns the Kafka group that `consumer` stands for. Returns `None` for other consumers and for sanitized names.
pub(crate) fn group_for_consumer(consumer: &str) -> Option<&str> {
    consumer.strip_prefix(VERBATIM_PREFIX)
}

/// Returns whether `consumer` holds the position of a Kafka consumer group.
pub fn is_group_consumer(consumer: &str) -> bool {
    consumer.starts_with(VERBATIM_PREFIX) || consumer.starts_with(SANITIZED_PREFIX)
}

/// Fails if Kafka clients use the log. Guards rollbacks, which reassign offsets to other records without all clients
/// noticing.
pub(crate) fn ensure_not_used_by_kafka(log: &Reader) -> Result<(), Error> {
    let is_produced = log.tail(1).flatten().any(|last| Envelope::is_type(last.type_no));
    if is_produced || log.consumers()?.iter().any(|consumer| is_group_consumer(&consumer.name)) {
        return Err(Unconsumed::KafkaClients.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_group_gets_a_consumer_of_its_own() {
        assert_eq!(consumer_for_group("sealer"), "kafka.sealer");
        let names = ["a b", "a/b", "a_b", &"é".repeat(99), &"x".repeat(58), &"x".repeat(59), &"x".repeat(60)]
            .map(consumer_for_group);
        assert!(
            names.iter().all(|name| name.len() <= 64 && name.is_ascii() && is_group_consumer(name)),
            "{names:?}"
        );
        assert_eq!(names.iter().collect::<std::collections::HashSet<_>>().len(), names.len());
    }
}
