//! The report of `loghold seal --why`: how far sealing has progressed, and what it is waiting for.

use cli::process::exit::CommandResult;
use cli::terminal::output::or_none;
use host::Clock;
use rtrans::{Reader, TransId};
use schemars::JsonSchema;
use sealer::{Finality, Misfits, Plan, SealState, Store, Validation, Why};
use serde::Serialize;

use crate::plans::messages::unconfirmed_message;

/// The progress of a sealer. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "WhyReport")]
pub struct SealProgressReport {
    /// `ready`, `waiting` or `halted`.
    state: &'static str,
    /// The last sealed block.
    sealed_block: Option<u64>,
    /// The last sealed record.
    sealed_transid: Option<u64>,
    /// The last record of the log.
    last_transid: Option<u64>,
    unsealed_records: u64,
    final_records: u64,
    final_bytes: u64,
    /// The number of waiting records that were tried.
    tried_records: u64,
    /// How many of the tried records would be rejected.
    tried_rejected: u64,
    reason: String,
}

/// Reports how far the log is sealed under `plan`. Also tries the next unsealed records without writing anything, to
/// count those that would be rejected.
pub fn seal_progress(plan: &Plan, log: &Reader, store: &Store) -> CommandResult<SealProgressReport> {
    let diagnosis = sealer::why(plan, log, store, &Clock::system())?;
    let (state, reason) = match &diagnosis.state {
        SealState::Ready { last } => ("ready", format!("the next chunk ends with record {last}")),
        SealState::Waiting => ("waiting", waiting_reason(plan, &diagnosis)),
        SealState::Halted(halt) => ("halted", halt.to_string()),
    };
    let mut reasons = match unconfirmed_message(log)? {
        Some(relay_reason) if diagnosis.state == SealState::Waiting => vec![relay_reason],
        _ => vec![reason],
    };
    if diagnosis.state == SealState::Waiting
        && let Some(misfits) = sealer::unplaced(plan, log, diagnosis.sealed.as_ref())?
    {
        let Misfits { records, first, reason, .. } = misfits;
        reasons
            .push(format!("{records} records cannot be assigned to a block, the first is {first}: {reason}"));
    }

    let validation = match diagnosis.state {
        SealState::Halted(_) => None,
        _ => sealer::dry_run(plan, log, store, &diagnosis)?,
    };
    let tried_records = validation.as_ref().map_or(0, |validation| validation.records);
    let misfits = validation.as_ref().and_then(|validation| validation.misfits.as_ref());
    let tried_rejected = misfits.map_or(0, |misfits| misfits.records);
    if let Some(misfits) = misfits {
        let kinds = misfits.kinds.iter().map(|kind| format!("record {}: {}", kind.first, kind.reason));
        let kinds = kinds.collect::<Vec<_>>().join("; ");
        reasons.push(format!("{tried_rejected} of {tried_records} records would be rejected: {kinds}"));
    } else if let Some(doubt) = validation.as_ref().and_then(Validation::doubt) {
        reasons.push(doubt);
    }
    if let Some(Validation { unmapped, .. }) = validation
        && !unmapped.is_empty()
    {
        reasons.push(unmapped.to_string());
    }

    Ok(SealProgressReport {
        state,
        sealed_block: diagnosis.sealed.as_ref().map(|chunk| chunk.last_block),
        sealed_transid: diagnosis.sealed.as_ref().map(|chunk| chunk.last_transid),
        last_transid: diagnosis.last.map(TransId::get),
        unsealed_records: diagnosis.unsealed,
        final_records: diagnosis.pending.records,
        final_bytes: diagnosis.pending.bytes,
        tried_records,
        tried_rejected,
        reason: reasons.join("; "),
    })
}

impl SealProgressReport {
    /// Returns the table row: the state, the last sealed block and record, the unsealed and final records, and the
    /// reason.
    pub fn cells(&self) -> Vec<String> {
        vec![
            self.state.to_string(),
            or_none(self.sealed_block),
            or_none(self.sealed_transid),
            self.unsealed_records.to_string(),
            self.final_records.to_string(),
            self.reason.clone(),
        ]
    }
}

fn waiting_reason(plan: &Plan, diagnosis: &Why) -> String {
    if diagnosis.unsealed == 0 {
        return "all records of the log are sealed".to_string();
    }
    match plan.finality {
        Finality::Mark => "only the process that writes the log knows which records are final".to_string(),
        Finality::Lag(lag) if diagnosis.pending.records == 0 => {
            format!(
                "no block is complete and final: a block is final after {lag} more blocks; if the log is \
                 complete, `seal --end` seals it"
            )
        }
        Finality::Lag(_) => {
            let records = plan.cut.records.map(|records| format!("{records} records"));
            let age = plan.cut.age.map(|age| format!("an age of {} s", age.as_secs()));
            let limits = [records, Some(format!("{} bytes", plan.cut.bytes)), age];
            format!("a chunk is sealed at {}", limits.into_iter().flatten().collect::<Vec<_>>().join(" or "))
        }
    }
}
