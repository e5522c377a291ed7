//! Maps each health condition of a stream to its code and to advice for the operator. No I/O.
//!
//! A named stream has no plan file, and its commands take its name, so its advice differs from that for a single log
//! (`--log`).

use streams::{Condition, ConditionKind};

use crate::health::condition::HealthCondition;

const UPDATE_ADVICE: &str =
    "Update loghold on this machine. Leave the files as they are: the newer version reads them.";

const TAKE_OVER_ADVICE: &str = "If the log was moved, move it back. If it cannot be opened and `loghold log \
    repair` does not help, move it elsewhere. If it was lost, restored from a backup or forcibly truncated, \
    start the server once with `--take-over`, which keeps the records of both the log and the table.";

const UNREADABLE_ADVICE: &str = r#"A corrupt or missing `stream.json` is restored from the store as soon as the store is reachable. If the store has no copy, write `{"name":"NAME","pins":[]}` to the file, with the stream's name. After that, or after fixing any other cause, restart the server."#;

impl From<Condition> for HealthCondition {
    fn from(condition: Condition) -> HealthCondition {
        let needs_update = condition.needs_update();
        let Condition { kind, message, stream, consumer, needs_take_over } = condition;
        let (code, general) = general_advice(kind);
        let specific = stream.as_deref().and_then(|name| advice_for_stream(kind, name, consumer.as_deref()));
        let advice = if needs_update {
            UPDATE_ADVICE
        } else if needs_take_over {
            TAKE_OVER_ADVICE
        } else {
            specific.as_deref().unwrap_or(general)
        };
        HealthCondition { stream, ..HealthCondition::new(code, message, advice) }
    }
}

/// Returns a health condition's code and its default advice, which `advice_for_stream` may override for a named stream.
fn general_advice(kind: ConditionKind) -> (&'static str, &'static str) {
    match kind {
        ConditionKind::LogUnavailable => (
            "log_away",
            "Mount the disk, or move the directory back. The server then recovers automatically.",
        ),
        ConditionKind::LogFailed => ("log_failed", "Fix the cause. After a disk error, restart the server."),
        ConditionKind::LogFull => (
            "log_full",
            "Free disk space, for example with `loghold stream rm NAME`, or with `loghold stream set NAME \
             expire=SIZE keep=SIZE` while some space remains. Appends then resume, and no acknowledged \
             record is lost.",
        ),
        ConditionKind::LogNotTrimmed => {
            ("log_not_trimmed", "Fix the cause, such as another process that is writing the log.")
        }
        ConditionKind::SealerFailing => (
            "job_failing",
            "Fix the cause, and sealing resumes automatically. If a record arrived late, `late = \
             \"reject\"` in the plan moves it to `_rejected`.",
        ),
        ConditionKind::SealerStuck => (
            "sealer_stuck",
            "Check the store and the network. The records are safe in the log, and visible to queries.",
        ),
        ConditionKind::SealingHalted => (
            "sealing_halted",
            "Set `late = \"reject\"` in the plan to move late records to `_rejected`, or roll the log back.",
        ),
        ConditionKind::RecordsUnsealed => (
            "records_unsealed",
            "Run `loghold seal --follow`, or add `[[seal]]` to the configuration file. If a sealer is \
             running, check that it can reach the store.",
        ),
        ConditionKind::RecordsRejected => (
            "records_rejected",
            "The table `_rejected` lists each record with the reason. Fix the plan or the producer.",
        ),
        ConditionKind::SchemaUnknown => ("schema_unknown", "Register the schema."),
        ConditionKind::SchemaBlocked => (
            "schema_blocked",
            "Free disk space or fix the other cause, or keep the column's type with `loghold stream pin`.",
        ),
        ConditionKind::RecordsUndecoded => ("records_undecoded", "Fix the producer, or register its schema."),
        ConditionKind::TableFailing => (
            "table_failing",
            "`loghold store check URL` lists what is missing from the store, and `loghold seal --why` shows \
             whether the log matches it.",
        ),
        ConditionKind::TablePaused => {
            ("table_paused", "Give the server more memory, and run `loghold stream resume`.")
        }
        ConditionKind::StreamUnreadable => ("table_failing", UNREADABLE_ADVICE),
        ConditionKind::FilesMissing => (
            "files_missing",
            "Restore the files from a backup, or discard their rows with `loghold store accept-loss URL`. \
             `loghold store check URL` lists the files.",
        ),
        ConditionKind::MaintenanceFailing => (
            "upkeep_failing",
            "Fix the cause, and maintenance resumes automatically. If a file is missing or corrupt, \
             `loghold store accept-loss URL` discards it.",
        ),
        ConditionKind::RetentionDelayed => (
            "expiry_late",
            "If the clock is correct, run `loghold store accept-clock URL` with the URL of the table's \
             store.",
        ),
        ConditionKind::CompactionOff => ("compaction_off", "Set `log-compaction` with `loghold stream set`."),
        ConditionKind::RetentionSuspended => {
            ("expiry_held", "Set the stream's retention with `loghold stream set`.")
        }
        ConditionKind::Fenced => (
            "namespace_lost",
            "Point producers at the new owner. `loghold tail` can still read this server's unsealed records.",
        ),
        ConditionKind::JournalLagging => (
            "journal_behind",
            "Check the bucket and the network, and keep this machine's data directory. Replication then \
             catches up automatically.",
        ),
        ConditionKind::CheckpointFailing => (
            "journal_grows",
            "Grant the server permission to list and delete objects under `_journal` and `_logs` in its \
             store. Erasures, removals and repairs are blocked until then.",
        ),
        ConditionKind::JournalDamaged => (
            "journal_damaged",
            "Restore the object from a backup or an earlier object version, and restart the server. \
             Otherwise, discard its records with `loghold stream accept-loss NAME`.",
        ),
        ConditionKind::RelayStuck => (
            "relay_stuck",
            "Check that `loghold log relay` is running, and that its NATS servers are reachable.",
        ),
        ConditionKind::ConsumerStuck => {
            ("consumer_stuck", "Restart the consumer, or remove it with `loghold log consumers rm`.")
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
                "Fix the cause, and sealing resumes automatically. The records remain in the log. If the \
                 store has lost files, or a record is corrupt, see {accept_loss}."
            )
        }
        ConditionKind::TableFailing => {
            format!(
                "Check that the store is reachable. If it has lost files, or a record is corrupt, \
                 {accept_loss} repairs what it can and discards the rest."
            )
        }
        ConditionKind::SchemaUnknown => format!(
            "Restart the producer, so that it registers its schema again, or import the schema with its id. If \
             another registry has it, name that with `--schema-registry`. To store such records without their \
             columns, run `loghold stream set {name} unknown-schemas=accept`."
        ),
        ConditionKind::RecordsUndecoded => format!(
            "The values are in the column `_raw`, and are not decoded later. Fix the producer, or register its \
             schema. If the topic needs no columns, run `loghold stream set {name} unknown-schemas=accept`."
        ),
        ConditionKind::TablePaused => format!(
            "Appends and consumers are not affected. If the server was killed for running out of memory, \
             raise its memory limit or lower `--memory`. Then run `loghold stream resume {name}`, or remove \
             the stream."
        ),
        ConditionKind::FilesMissing => {
            format!(
                "Restore the files from a backup, or run {accept_loss}, which rebuilds them from the log \
                 where possible and discards the rest."
            )
        }
        ConditionKind::MaintenanceFailing => {
            format!(
                "Fix the cause, and maintenance resumes automatically. If a file is missing or corrupt, \
                 {accept_loss} repairs or discards it."
            )
        }
        ConditionKind::JournalDamaged => format!(
            "Restore the object from a backup or an earlier object version, and restart the server. \
             Otherwise, run {accept_loss}, which lists the lost records and discards them. Sealed rows \
             remain in the table."
        ),
        ConditionKind::CompactionOff => format!(
            "To keep only the last record of each key, run `loghold stream set {name} log-compaction=on`. The table \
             keeps every row. `log-compaction=off` keeps the whole log, and ends this condition."
        ),
        ConditionKind::RetentionSuspended => format!(
            "If `--expire` should name this stream, correct that option. Otherwise, set its retention with \
             `loghold stream set {name} expire=BOUND`. `expire=default` applies the server-wide retention."
        ),
        ConditionKind::ConsumerStuck => {
            format!(
                "Restart the consumer, or remove it with `loghold stream rm-consumer {name} {}`.",
                consumer?
            )
        }
        _ => return None,
    })
}
