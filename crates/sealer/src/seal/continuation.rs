//! `continue_store`: lets a new, restored or rolled back log continue a store, and keeps the records of both.
//!
//! A sealer halts if its log lacks the store's last sealed record, because the two histories have diverged. An
//! operator then calls this function. It writes a *timeline note*, an object in the store that says which record of
//! which log follows the last chunk. The existing notes usually *prove* which records of the log are sealed already.

use chunk_store::{
    Error, Halt, Join, Manifest, ManifestChain, Origin, Role, Store, open_consumer, record_digest, register,
};
use rtrans::{Reader, TransId};

use crate::plan::{Late, Numbering, Plan};
use crate::seal::resume_point::{ensure_same_dataset, first_with_block_number};

/// The most attempts to write the timeline note, while a sealer of the old log keeps adding chunks.
const RACES_MAX: usize = 8;

/// The reasons why a store may be unable to prove which records of a log it has.
const NO_PROOF_REASONS: &str =
    "an earlier version sealed it, its files in timelines/ are missing, or the log keeps no timelines";

/// The options of [`continue_store`]: decisions that only an operator can make.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Continuation {
    /// The first record of the log that is not in the store. It is only needed where the store cannot prove it.
    pub from: Option<TransId>,
    /// Whether to continue although records were trimmed before they were sealed, or manifests are missing. It also
    /// lets `from` differ from the record that the store proves.
    pub accepts_loss: bool,
}

/// The result of [`continue_store`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Continued {
    /// False if the log belonged to the store already, and nothing was written.
    pub is_changed: bool,
    /// The first record of the log that is not sealed.
    pub first_in_log: TransId,
    /// The number that this record has in the tables.
    pub first_in_store: TransId,
    /// The number of unsealed records in the log.
    pub unsealed: u64,
    /// The first and the last of the records that were trimmed before they were sealed.
    pub lost: Option<(TransId, TransId)>,
    /// The first record of the log that the plan will reject, because its block is sealed already.
    pub first_late: Option<TransId>,
}

/// Attaches a log to a store whose sealed records the log lacks, in whole or in part. The sealed records stay. The
/// log's unsealed records follow them, and get the store's next record numbers. The log keeps its ids.
///
/// A writer, sealers and readers may run at the same time, and the call can be repeated.
///
/// # Errors
/// [`Error::Plan`] with the key `from` when the store cannot prove which records of the log it has, or proves
/// that [`Continuation::from`] is wrong. [`Halt::TrimmedUnsealed`], [`Halt::StoreBehind`] and [`Error::Damaged`]
/// for a loss that was not accepted. Errors of the store and the log.
pub fn continue_store(
    plan: &Plan,
    log: &Reader,
    store: &Store,
    options: Continuation,
) -> Result<Continued, Error> {
    if plan.parent.is_some() {
        return Err(Error::plan(
            "parent",
            "blocks are linked, so any log with the next block continues the store",
        ));
    }

    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    ensure_same_dataset(plan, &chain)?;
    register(log, &plan.consumer, Role::Sealer)?;

    let mut is_changed = false;
    let mut has_written_note = false;
    let mut lost = None;
    for _ in 0..RACES_MAX {
        // Read the position before the store. Otherwise a running sealer could seem to be ahead of the store.
        let sealer_position = log.consumer_status(&plan.consumer)?.and_then(|status| status.position);
        chain.refresh()?;

        // Find where the log continues the store at present, if it does.
        let mut origin = Origin::default();
        let current_start = match origin.join(&mut chain, log) {
            Ok(Join::At(id)) => Some(id),
            Ok(Join::Behind) | Err(Error::Halted(Halt::LogDiffers { .. })) => None,
            Err(error) => return Err(error),
        };
        if let Err(missing_manifests) = origin.ensure_complete() {
            if !options.accepts_loss {
                return Err(missing_manifests);
            }
            origin.forget_missing(store)?;
            is_changed = true;
        }

        // Decide at which record the log should continue the store.
        let head = chain.head();
        // After the note is written, `from` is ignored, because a sealer may already have moved past it.
        let from = if has_written_note { None } else { options.from };
        let proof = prove_first_unsealed(&origin, current_start, head, log)?;
        let unsealed = first_unsealed(proof, Continuation { from, ..options }, log)?;
        if let Some(joined) = current_start.filter(|start| *start > unsealed) {
            let what = format!(
                "this log already continues the store at record {joined}, and that position cannot move back"
            );
            return Err(Error::plan("from", what));
        }
        let next = unsealed.max(log.first_id());
        if next > unsealed {
            if !options.accepts_loss {
                return Err(Halt::TrimmedUnsealed { next: unsealed, first: next }.into());
            }
            lost = next.previous().map(|last| (unsealed, last));
        }

        // The sealer's consumer position must lie before `next`, so move it back if necessary.
        let first_late = first_late(plan, head, log, next)?;
        let sealed = head.and(next.previous());
        if let Some(position) = sealer_position.filter(|position| Some(*position) > sealed) {
            if current_start.is_some() && !options.accepts_loss {
                return Err(Halt::StoreBehind { position, sealed }.into());
            }
            open_consumer(log, &plan.consumer, Role::Sealer)?.reset(sealed)?;
            is_changed = true;
        }

        match head.filter(|_| current_start != Some(next)) {
            // Write a timeline note. The next iteration checks that it took effect.
            Some(head) => origin.continue_with(store, head, log, next)?,
            None => {
                return Ok(Continued { is_changed, lost, first_late, ..unchanged_result(head, log, next) });
            }
        }
        is_changed = true;
        has_written_note = true;
    }
    let what = "a sealer of another log is still adding chunks to the store: stop it first".to_owned();
    Err(Error::Store { what, is_transient: true })
}

/// Returns the first record of the log that the store does not have, or why the store cannot prove which it is.
fn prove_first_unsealed(
    origin: &Origin,
    current_start: Option<TransId>,
    head: Option<&Manifest>,
    log: &Reader,
) -> Result<Result<TransId, String>, Error> {
    let first = current_start.or_else(|| origin.first_unsealed(log));
    // The notes say that none of the log is sealed. A copy of the last sealed record in the log casts doubt on that.
    if let (None, Some(TransId::FIRST), Some(head)) = (current_start, first, head)
        && let Some(id) = find_copy_of_last_sealed(head, log)?
    {
        return Ok(Err(format!(
            "the log was written separately, but its record {id} equals the last sealed one"
        )));
    }
    Ok(first.ok_or_else(|| NO_PROOF_REASONS.to_owned()))
}

/// Returns the first record of the log that has the type and the bytes of the last sealed one. Producers may have
/// written the same
/// records to both logs, or an import may have given them new ids.
fn find_copy_of_last_sealed(head: &Manifest, log: &Reader) -> Result<Option<TransId>, Error> {
    let last_sealed = TransId::new(head.last_transid).unwrap_or(TransId::FIRST);
    for batch in log.batches(..) {
        let batch = match batch {
            Err(rtrans::Error::Corrupt(_)) => continue,
            batch => batch?,
        };
        let mut records = batch.records();
        if let Some(copy) = records
            .find(|record| record_digest(last_sealed, record.type_no, record.bytes) == head.last_record)
        {
            return Ok(Some(copy.id));
        }
    }
    Ok(None)
}

/// Checks the first record from `next` on that has a block number. Returns it if it is *late*: its block is sealed
/// already, so the plan will reject it. Fails instead if the plan stops sealing at late records.
fn first_late(
    plan: &Plan,
    head: Option<&Manifest>,
    log: &Reader,
    next: TransId,
) -> Result<Option<TransId>, Error> {
    let Some(head) = head.filter(|_| plan.numbering != Numbering::OnePerBlock) else { return Ok(None) };
    let first = first_with_block_number(plan, log, next.get()..log.next_id().get())?;
    let sealed = head.last_block;
    match first.filter(|(_, block)| *block <= sealed) {
        Some((id, block)) if plan.late == Late::Stop => {
            let what =
                format!("record {id} of the log names block {block}, and blocks up to {sealed} are sealed");
            Err(Error::plan("late", format!("{what}, so sealing would stop")))
        }
        late => Ok(late.map(|(id, _)| id)),
    }
}

/// Returns the first unsealed record: the one that the operator names if that is allowed, or else the proved one.
fn first_unsealed(
    proof: Result<TransId, String>,
    options: Continuation,
    log: &Reader,
) -> Result<TransId, Error> {
    let invalid_from = |what: String| Err(Error::plan("from", what));
    match (proof, options.from) {
        (Ok(proved), Some(named)) if proved != named && !options.accepts_loss => {
            invalid_from(format!("the log's first unsealed record is {proved}, not {named}"))
        }
        (_, Some(named)) if named > log.next_id() => {
            invalid_from(format!("the log's next record is {}, not {named}", log.next_id()))
        }
        (_, Some(first)) | (Ok(first), None) => Ok(first),
        (Err(why), None) => {
            invalid_from(format!("the store does not record which records of this log it has: {why}"))
        }
    }
}

/// Returns the result for a log that already continues the store at `next`.
fn unchanged_result(head: Option<&Manifest>, log: &Reader, next: TransId) -> Continued {
    Continued {
        is_changed: false,
        first_in_log: next,
        first_in_store: head.map_or(next, |head| TransId::after(TransId::new(head.last_transid))),
        unsealed: log.count(next..log.next_id()),
        lost: None,
        first_late: None,
    }
}
