//! Recovery of a stream: seals again what its store has lost, as far as its log has it, and gives up the rest.

use std::ops::RangeInclusive;
use std::time::Duration;

use chunk_store::is_given_up;
use rtrans::{Reader, TransId};
use sealer::Error::{Damaged, Halted};
use sealer::{Continuation, Halt, Loss, Mender, abandon_pin, accept_loss, continue_store, skip_lost_numbers};

use crate::error::{Error, blocking};
use crate::site::name::SEALER;
use crate::stream::{Own, Stream};

/// What a stream has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Losses {
    /// What its store lacks.
    pub store: Loss,
    /// For each lost chunk, how many of its rows the log can make again.
    pub rows_in_log: Vec<u64>,
    /// The records of its log that are damaged, and not given up yet.
    pub damaged: Vec<RangeInclusive<TransId>>,
}

impl Stream {
    /// Reads its whole log, and examines its store. It changes nothing.
    ///
    /// # Errors
    /// Those of the log and the store.
    pub async fn losses(&self) -> Result<Losses, Error> {
        let stream = self.clone();
        blocking(move || stream.unless_removed(|stream| stream.find_losses(stream.own()?))).await
    }

    fn find_losses(&self, own: &Own) -> Result<Losses, Error> {
        own.named.compare()?;
        let (store, (plan, table, log)) = (self.loss_in_store(own)?, own.output.parts()?);
        let mut rows_in_log = vec![0; store.chunks.len()];
        if let Some(mender) = if store.chunks.is_empty() { None } else { Mender::open(&plan, &log, &table)? }
        {
            let (erased, doubted_upto) = own.named.erasures.never_again()?;
            let mender = mender.without(&erased, doubted_upto);
            rows_in_log =
                store.chunks.iter().map(|(chunk, _)| mender.rows_for(chunk)).collect::<Result<_, _>>()?;
        }
        Ok(Losses { store, rows_in_log, damaged: damaged_in(&log)? })
    }

    fn loss_in_store(&self, Own { named, output }: &Own) -> Result<Loss, Error> {
        // The position is read first, so that a sealer that runs does not seem to be ahead of the store.
        let sealed = self.reader()?.consumer_status(SEALER)?.and_then(|own| own.position);
        let mut loss = Loss::of(&named.table_store())?;
        if loss.broken_chain.is_some() || named.erasures.of_joining_log()?.is_some() {
            return Ok(loss);
        }
        loss.broken_chain = match output.refresh() {
            Err(
                error @ (Damaged { .. } | Halted(Halt::StoreBehind { .. } | Halt::TrimmedUnsealed { .. })),
            ) => {
                // A lost file of the last chunk is among the lost chunks.
                Some(error.to_string()).filter(|_| loss.chunks.is_empty())
            }
            Err(Halted(Halt::LogDiffers { .. })) if loss.is_empty() => {
                let advice = "start the daemon once with --take-over, which keeps the records of both";
                return Err(Error::Invalid(format!(
                    "the log of {} does not continue its table: {advice}",
                    named.name
                )));
            }
            // A damaged record is found in the log.
            Err(sealer::Error::Log(rtrans::Error::Corrupt(_))) => None,
            refreshed => {
                let unsealed = refreshed.map(|()| output.outlook().and_then(|known| known.first_unsealed))?;
                unsealed
                    .filter(|first| Some(*first) <= sealed)
                    .map(|first| format!("those from record {first} on are missing"))
            }
        };
        Ok(loss)
    }

    /// Mends what can be mended, and gives up the rest, so that the table answers. Returns what was lost, and how many rows
    /// of each chunk have come back.
    pub(crate) fn accept_loss(&self) -> Result<Losses, Error> {
        let own @ Own { named, output } = self.own()?;
        let numbers = named.numbers.doubt();
        let mut losses = self.find_losses(own)?;
        for ids in &losses.damaged {
            self.log().writer()?.give_up(*ids.start(), *ids.end())?;
        }
        if !losses.store.is_empty() {
            named.doubt_store();
            named.erasures.doubt_table()?;
            // If this call fails halfway, the keeper's task checks the table.
            output.wake_keeper();
            losses.rows_in_log = output.without_sealer(|| own.mend_store(&losses.store))?;
            output.forget_store();
            // A mended file may have the name of a damaged one.
            let _checked_by_the_cache = named.site.copies.forget(&named.card().folder(), Duration::MAX);
        }
        drop(numbers);
        output.wake();
        self.prepare_sealing()?;
        if output.refresh().is_err() {
            // If the loss has hit a pin, a sealer has to make the rows again.
            output.seal()?;
            output.refresh()?;
        }
        if named.erasures.expect_table_checked().is_err() {
            self.check_mended_table(own)?;
        }
        output.look();
        Ok(losses)
    }
}

impl Own {
    fn mend_store(&self, loss: &Loss) -> Result<Vec<u64>, Error> {
        let Own { named, output } = self;
        let ((plan, store, log), clock) = (output.parts()?, &named.site.clock);
        let (erased, doubted_upto) = named.erasures.never_again()?;
        let mender = || {
            Ok::<_, Error>(
                Mender::open(&plan, &log, &store)?
                    .map(|mender| mender.without(&erased, doubted_upto).with_scratch(output.scratch())),
            )
        };
        match abandon_pin(&store, clock) {
            Ok(_) | Err(Damaged { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let mut returned = vec![0; loss.chunks.len()];
        if let Some(mut mender) = mender()? {
            // The chunks that count now may be others, if a pin was under way.
            for (chunk, _) in Loss::of(&store)?.chunks {
                let (rows, place) =
                    (mender.mend(&chunk)?, loss.chunks.iter().position(|(lost, _)| *lost == chunk));
                place.and_then(|place| returned.get_mut(place)).into_iter().for_each(|count| *count = rows);
            }
        }
        accept_loss(&store, clock)?;
        // Only its mark knows where a new log continues the table.
        if named.erasures.of_joining_log()?.is_none() {
            let mut how = Continuation::default();
            how.accepts_loss = true;
            let continued = continue_store(&plan, &log, &store, how)?;
            if continued.lost.is_some_and(|(first, _)| first == continued.first_in_store) {
                skip_lost_numbers(&plan, &log, &store, clock)?;
            }
        }
        // Chunks whose manifests were lost have left gaps, and so have those that could not be mended without them.
        if loss.broken_chain.is_some()
            && let Some(mut mender) = mender()?
        {
            mender.fill_gaps()?;
        }
        Ok(returned)
    }
}

pub(super) fn damaged_in(log: &Reader) -> Result<Vec<RangeInclusive<TransId>>, Error> {
    let (end, mut damaged) = (log.next_id(), Vec::new());
    let mut batches = log.batches(log.first_id()..end).in_passing();
    while let Some(first) = batches.position()
        && let Some(batch) = batches.next()
    {
        match batch {
            Ok(_) | Err(rtrans::Error::Trimmed { .. }) => {}
            Err(rtrans::Error::Corrupt(_)) => {
                let last = batches.position().unwrap_or(end).min(end).previous().unwrap_or(first).max(first);
                damaged.extend(Some(first..=last).filter(|ids| !is_given_up(log, ids.clone())));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(damaged)
}
