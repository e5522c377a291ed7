//! Maps each health condition of a stream to its code and to advice for the operator. No I/O.
//!
//! A named stream has no plan file, and its commands take its name, so its advice differs from that for a single log
//! (`--log`).

use streams::{Condition, ConditionKind};

use crate::health::condition::HealthCondition;

const TAKE_OVER_ADVICE: &str = "If the log was only moved, put it back. If it cannot be opened and `loghold log repair` does not help, move it away. If it is lost, restored from a backup or cut by force, start the daemon once with `--take-over`, which keeps the records of both the log and the table.";

impl From<Condition> for HealthCondition {
    fn from(condition: Condition) -> HealthCondition {
        let Condition { kind, message, stream, consumer, needs_take_over } = condition;
        let (code, general) = general_advice(kind);
        let specific = stream.as_deref().and_then(|name| advice_for_stream(kind, name, consumer.as_deref()));
        let advice = if needs_take_over { TAKE_OVER_ADVICE } else { specific.as_deref().unwrap_or(general) };
        HealthCondition { stream, ..HealthCondition::new(code, message, advice) }
    }
}

/// Returns a health condition's code and its default advice, which `advice_for_stream` may override for a named stream.
fn general_advice(kind: ConditionKind) -> (&'static str, &'static str) {
    match kind {
        ConditionKind::LogUnavailable => {
            ("log_away", "Mount the disk, or put the directory back. The daemon then continues by itself.")
        }
        ConditionKind::LogFailed => {
            ("log_failed", "Remove the cause. After a fault of the disk, restart the daemon.")
        }
        ConditionKind::LogFull => (
            "log_full",
            "Make room on the disk, for example with `loghold stream rm NAME`, or with `loghold stream set NAME expire=SIZE keep=SIZE` while a little is free. No acknowledged record is lost, and appends then work again.",
        ),
        ConditionKind::LogNotTrimmed => {
            ("log_not_trimmed", "Remove the cause, such as another process that writes the log.")
        }
        ConditionKind::SealerFailing => (
            "job_failing",
            "Remove the cause, and sealing continues by itself. If a record came late, `late = \"reject\"` in the plan sets it aside.",
        ),
        ConditionKind::SealerStuck => (
            "sealer_stuck",
            "Check the store and the way to it. The records are safe in the log, and queries have them.",
        ),
        ConditionKind::SealingHalted => (
            "sealing_halted",
            "Set late records aside with `late = \"reject\"` in the plan, or roll the log back.",
        ),
        ConditionKind::RecordsUnsealed => (
            "records_unsealed",
            "Run `loghold seal --follow`, or add `[[seal]]` to the settings. If a sealer runs, check that it reaches the store.",
        ),
        ConditionKind::RecordsRejected => (
            "records_rejected",
            "The table `_rejected` has them, each with its reason. Correct the plan or the producer.",
        ),
        ConditionKind::TableFailing => (
            "table_failing",
            "`loghold store check URL` names what the store lacks, and `loghold seal --why` says whether the log fits it.",
        ),
        ConditionKind::TablePaused => {
            ("table_paused", "Give the daemon more memory, and run `loghold stream resume`.")
        }
        ConditionKind::StreamUnreadable => (
            "table_failing",
            r#"A damaged or missing `stream.json` is taken from the store as soon as that answers. If the store has none either, write `{"name":"NAME","pins":[]}` into it, with the name of the stream. For that and any other cause, restart the daemon."#,
        ),
        ConditionKind::FilesMissing => (
            "files_missing",
            "Put them back from a backup, or give their rows up with `loghold store accept-loss URL`. `loghold store check URL` names all of them.",
        ),
        ConditionKind::MaintenanceFailing => (
            "upkeep_failing",
            "Remove the cause, and upkeep continues by itself. If a file is missing or damaged, `loghold store accept-loss URL` gives it up.",
        ),
        ConditionKind::RetentionDelayed => (
            "expiry_late",
            "If the clock is right, run `loghold store accept-clock URL` with the URL of the table's store.",
        ),
        ConditionKind::RetentionSuspended => {
            ("expiry_held", "Store the bound that the stream is to have with `loghold stream set`.")
        }
        ConditionKind::Fenced => (
            "namespace_lost",
            "Send the producers to the other daemon. `loghold tail` still reads the records that were not sealed here.",
        ),
        ConditionKind::JournalLagging => (
            "journal_behind",
            "Check the bucket and the way to it, and keep this machine's directory meanwhile. The daemon then catches up by itself.",
        ),
        ConditionKind::CheckpointFailing => (
            "journal_grows",
            "Let the daemon list and delete the objects in `_journal` and `_logs` of its store. Erasures, removals and repairs wait for that.",
        ),
        ConditionKind::JournalDamaged => (
            "journal_damaged",
            "Put the object back from a copy or an earlier version, and restart the daemon. Otherwise give its records up with `loghold stream accept-loss NAME`.",
        ),
        ConditionKind::RelayStuck => {
            ("relay_stuck", "Check that `loghold log relay` runs, and that its servers answer.")
        }
        ConditionKind::ConsumerStuck => {
            ("consumer_stuck", "Start the consumer again, or remove it with `loghold log consumers rm`.")
        }
    }
}

fn advice_for_stream(kind: ConditionKind, name: &str, consumer: Option<&str>) -> Option<String> {
    // The advice quotes a command line. A stream or consumer name that begins with a dash needs `--` before it, or it
    // would be parsed as an option.
    let name = if name.starts_with('-') || consumer.is_some_and(|consumer| consumer.starts_with('-')) {
        format!("-- {name}")
    } else {
        name.to_owned()
    };
    let accept_loss = format!("`loghold stream accept-loss {name}`");
    Some(match kind {
        ConditionKind::SealerFailing => {
            format!(
                "Remove the cause, and sealing continues by itself. The records wait in the log. If the store has lost files, or a record is damaged, see {accept_loss}."
            )
        }
        ConditionKind::TableFailing => {
            format!(
                "Check that the store answers. If it has lost files, or a record is damaged, {accept_loss} mends what it can, and gives up the rest."
            )
        }
        ConditionKind::TablePaused => format!(
            "Its appends and its consumers go on. If the system has ended the daemon for its memory, raise that limit or lower `--memory`. Then run `loghold stream resume {name}`, or remove the stream."
        ),
        ConditionKind::FilesMissing => {
            format!(
                "Put them back from a backup, or run {accept_loss}, which seals them again from the log, and gives up the rest."
            )
        }
        ConditionKind::MaintenanceFailing => {
            format!(
                "Remove the cause, and upkeep continues by itself. If a file is missing or damaged, {accept_loss} mends it or gives it up."
            )
        }
        ConditionKind::JournalDamaged => format!(
            "Put the object back from a copy or an earlier version, and restart the daemon. Otherwise run {accept_loss}, which names the lost records, and gives them up. Rows that are sealed stay in the table."
        ),
        ConditionKind::RetentionSuspended => format!(
            "If `--expire` names it, correct that. Otherwise store a bound with `loghold stream set {name} expire=BOUND`. `expire=default` takes the bound for all streams."
        ),
        ConditionKind::ConsumerStuck => {
            format!(
                "Start the consumer again, or remove it with `loghold stream rm-consumer {name} {}`.",
                consumer?
            )
        }
        _ => return None,
    })
}
