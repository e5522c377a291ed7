//! Finds where a diverged log and a stream part, if damage to a timeline hides that.

use std::ops::Range;

use rtrans::{Record, TransId};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::damage::append_time;
use crate::stream::recovery::content::is_alike;
use crate::stream::recovery::history::sealer_position;
use crate::stream::recovery::identity::{Histories, intact_records};

/// Where a diverged log differs from the stream although their timelines agree.
#[derive(Default)]
pub(super) struct HiddenDivergence {
    /// The first record that the stream lacks.
    pub(super) first: Option<TransId>,
    /// The records that cannot be compared, because the stream has erased or lost those with their ids, or because only
    /// their times differ. They count as common, so that none is revived.
    uncertain: Range<u64>,
    /// Whether the only evidence is that the table has lost the last record, as it has after any accepted loss of a chunk.
    pub(super) is_only_lost: bool,
}

impl HiddenDivergence {
    /// Returns the record from which on a copy of the log has all that the comparison needs, if there is anything hidden.
    pub(super) fn first_needed(&self) -> Option<TransId> {
        TransId::new(self.uncertain.start).map(|first| first.previous().unwrap_or(first))
    }

    /// Returns why the diverged log has to be kept. Its directory has erased the records `erased`.
    pub(super) fn doubt(&self, erased: &IdSet) -> Option<Error> {
        let Range { start, end } = self.uncertain;
        let reason = || {
            format!(
                "the stream has erased, lost or repaired the ids {start} to {}, which may be other records here",
                end - 1
            )
        };
        (erased.first_absent(start) < end).then(|| Error::data_dir(reason()))
    }
}

/// Compares the records before `shared`, where the timelines of `old` and the stream part. A log that has lost the start of
/// a timeline counts that writer's records to its predecessor, who may have had others.
pub(super) fn hidden_divergence(
    histories: Histories<'_>,
    shared: TransId,
    erased: &IdSet,
) -> Result<HiddenDivergence, Error> {
    let Histories { old, log, table, schema } = histories;
    let has_same_time = |record: &Record| {
        let time = if old.is_absent(record.id) { None } else { append_time(old, record.id) };
        Some(time? == record.appended_at?)
    };

    let last = (old.first_id().get()..shared.get()).rfind(|id| !erased.contains(*id));
    let Some(last) = last.and_then(TransId::new) else { return Ok(HiddenDivergence::default()) };
    let stored = intact_records(log, table, last.get()..last.next().get()).next().transpose()?;
    let is_missing = stored.is_none() && append_time(old, last).is_some();
    let is_corrupt = is_missing && matches!(log.read(last), Err(rtrans::Error::Corrupt(_)));
    let is_only_lost = is_missing && !is_corrupt && last >= sealer_position(old)? && table.has_lost(last);
    if !is_corrupt && !is_only_lost && stored.as_ref().and_then(has_same_time) != Some(false) {
        return Ok(HiddenDivergence::default());
    }

    let start = old.timelines().into_iter().rfind(|start| start.id <= last).map(|start| start.id);
    let mut first = start.unwrap_or(TransId::FIRST).max(old.first_id()).get();
    let mut differing = None;
    for record in intact_records(log, table, first..shared.get()) {
        let record = record?;
        match has_same_time(&record) {
            Some(true) => first = record.id.get() + 1,
            Some(false) if !is_alike(old, record.id, &record, schema) => {
                differing = Some(record.id.get());
                break;
            }
            _ => {}
        }
    }
    let Some(differing) = differing else {
        return Ok(HiddenDivergence { first: None, uncertain: first..shared.get(), is_only_lost });
    };

    let end = end_of_uncertain(first..differing, erased);
    Ok(HiddenDivergence { first: TransId::new(end), uncertain: first..end, is_only_lost: false })
}

/// Returns the end of the records among `uncompared` that may be common and erased. The lost start of the timeline is at
/// most the last one that is not erased.
fn end_of_uncertain(uncompared: Range<u64>, erased: &IdSet) -> u64 {
    let Range { start, end } = uncompared;
    let lost_start = (start..end).rfind(|id| !erased.contains(*id)).unwrap_or(end);
    erased.within(start..lost_start).last().map_or(start, |last| last + 1)
}

#[cfg(test)]
mod tests {
    use super::end_of_uncertain;

    #[test]
    fn an_erased_record_before_the_lost_start_stays_out_even_after_an_expired_one() {
        let end = |erased: &[u64]| end_of_uncertain(9..13, &erased.iter().copied().collect());
        assert_eq!(end(&[]), 9);
        assert_eq!(end(&[12]), 9);
        assert_eq!(end(&[9, 12]), 10);
        assert_eq!(end(&[10, 12]), 11);
        assert_eq!(end(&[9, 10, 11, 12]), 13);
    }
}
