//! The table of a stream with a name: reads it, and takes the turns of its sealer and its keeper.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use sealer::{Dataset, Manifest, NewestRows};

use crate::error::{Error, blocking};
use crate::log::trim::Trim;
use crate::output::{Output, Turn};
use crate::site::claim::IfClaimed;
use crate::site::settings::InForce;
use crate::stream::{Own, Stream};

/// Who a stream is, and what holds for it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct About {
    /// No other stream has had it. `None` for a stream of an earlier program, until the store has answered.
    pub id: Option<String>,
    /// The URL of the store of its table.
    pub store: String,
    /// Its settings.
    pub settings: InForce,
}

impl Stream {
    /// Returns who it is. It waits for nothing.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a stream without a name, as in all methods about its table.
    pub fn about(&self) -> Result<About, Error> {
        let named = &self.own()?.named;
        let (store, settings) = (named.table_store().url().to_owned(), InForce::clone(&named.in_force()));
        Ok(About { id: named.card().id.clone(), store, settings })
    }

    /// Returns its table with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`Output::snapshot`], also if the store is needed and has been silent for some seconds.
    pub async fn snapshot(&self) -> Result<Dataset, Error> {
        self.own()?.named.site.expect_current().await?;
        self.for_query(Output::snapshot).await
    }

    /// Returns the last rows of its table.
    ///
    /// # Errors
    /// Those of [`Stream::snapshot`] and of [`Dataset::newest_rows`].
    pub async fn newest_rows(&self, count: usize) -> Result<NewestRows, Error> {
        let (table, store) = (self.snapshot().await?, self.own()?.named.table_store());
        let scratch = self.0.scratch.clone();
        blocking(move || Ok(table.newest_rows_within(&scratch, &store, count)?)).await
    }

    /// Returns the folder of its table in the namespace.
    pub(crate) async fn folder(&self) -> Result<String, Error> {
        let named = &self.own()?.named;
        if !named.is_current() {
            self.for_query(|output| output.for_query(|| Ok(()))).await?;
        }
        Ok(named.card().folder())
    }

    async fn for_query<T: Send + 'static>(
        &self,
        work: fn(&Output) -> Result<T, sealer::Error>,
    ) -> Result<T, Error> {
        let output = &self.own()?.output;
        let own = Arc::clone(output);
        output.unless_silent(blocking(move || Ok(work(&own)?))).await
    }

    /// Lets a paused table work again. Returns whether it was paused.
    pub(crate) fn resume(&self) -> Result<bool, Error> {
        let Own { named, output } = self.own()?;
        let was_paused = named.deaths.resume();
        output.forget_failures();
        output.wake();
        Ok(was_paused)
    }

    /// Takes a step of the sealer of one of its datasets, and returns when to do it again.
    pub(crate) fn take_sealing_turn(&self, output: &Output) -> Turn {
        let mut turn = output.take_turn(|| self.prepare_sealing().map_err(Error::of_store));
        let Some(named) = self.named() else { return turn };
        // The daemon before may have sealed a last chunk during the take-over.
        let may_continue = named.site.site.if_claimed == IfClaimed::TakeOver && output.has_other_history();
        if (may_continue && self.continue_table().is_ok())
            || self.take_back_failed_pins(output.sealer_failure().as_ref())
        {
            turn = Turn::After(Duration::ZERO);
        }
        let unsealed = self.backlogs().pop().map_or(0, |backlog| backlog.records);
        locked(self.log().flow()).note_unsealed(unsealed);
        turn
    }

    /// Does what has to come before its sealer takes a step.
    pub(super) fn prepare_sealing(&self) -> Result<(), Error> {
        let Ok(Own { named, .. }) = self.own() else { return Ok(()) };
        if named.pinning.is_stopped() {
            self.take_back_pins()?;
        }
        self.align_if_due()
    }

    /// Takes a step of the keeper of one of its datasets, and returns when to do it again.
    pub(crate) fn take_upkeep_turn(&self, output: &Output) -> Turn {
        let of_keeper = output.take_upkeep_turn();
        let Ok(own) = self.own() else { return of_keeper };
        self.trim_expired(own);
        let of_erasures = self.go_on_erasing(own);
        own.measure_dead_files();
        of_keeper.earlier(of_erasures)
    }

    /// Removes the records of expired rows from the log, as far as the consumers have seen them.
    fn trim_expired(&self, Own { named, output }: &Own) {
        let known = output.outlook().filter(|_| !named.in_force().upkeep.expire.is_empty());
        let Some((table, next)) = known.and_then(|known| Some((known.dataset, known.first_unsealed?))) else {
            return;
        };
        let has_rows = |chunk: &&Manifest| chunk.files.values().any(|file| file.rows > 0);
        let (first, last) = (table.chunks().iter().find(has_rows), table.chunks().last());
        // The log may not have the numbers of the table yet, so the records are counted back from the last sealed one.
        let sealed_and_kept =
            first.zip(last).map_or(0, |(first, last)| last.last_transid - first.first_transid + 1);
        let before = next.get().saturating_sub(sealed_and_kept);
        if last.is_some() && self.reader().is_ok_and(|log| log.first_id().get() < before) {
            self.take_trim(&Trim { before: Some(before), seen_by_all: true, ..Trim::default() });
        }
    }
}
