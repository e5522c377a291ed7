//! `Audit`: collects the findings of an integrity check. Each format checks its own files, and reports them here.
//!
//! A writer may change the log during a check, which can look like damage. So a second pass, the *recheck*, confirms
//! the findings of the first.

use std::collections::BTreeMap;

use crate::consumer_name::ConsumerName;
use crate::control::Position;
use crate::error::{Corruption, Error};
use crate::findings::{CheckProgress, Finding, FindingKind, Findings, Severity};
use crate::ids::TransId;
use crate::timelines::Timelines;

/// The limit on listed findings. Further findings are dropped.
const FINDINGS_MAX: usize = 10_000;

/// Collects the results of a check, for both formats.
pub(crate) struct Audit<'a> {
    pub(crate) findings: Findings,
    pub(crate) progress: CheckProgress,
    /// The id after the last record, even if all records were trimmed.
    pub(crate) next: u64,
    /// The positions of consumers that are stored in the log itself.
    pub(crate) positions: BTreeMap<ConsumerName, Position>,
    /// The timelines, including every rollback that `next` reflects.
    pub(crate) timelines: Timelines,
    /// In a recheck, the findings to confirm. Only the files and records that they name need to be read.
    pub(crate) suspects: Option<Vec<Finding>>,
    /// The progress callback. An error from it aborts the check.
    watch: &'a mut dyn FnMut(CheckProgress) -> Result<(), Error>,
}

impl<'a> Audit<'a> {
    pub(crate) fn new(watch: &'a mut dyn FnMut(CheckProgress) -> Result<(), Error>) -> Audit<'a> {
        let findings = Findings::default();
        let progress = CheckProgress::default();
        let timelines = Timelines::default();
        Audit { findings, progress, next: 1, positions: BTreeMap::new(), timelines, suspects: None, watch }
    }

    /// Runs `pass` as a recheck, and keeps only the findings that it repeats. The totals and the progress stay those of
    /// the first pass.
    pub(crate) fn recheck(
        &mut self,
        pass: impl FnOnce(&mut Audit<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let watch = &mut |_| (self.watch)(self.progress);
        let mut second_pass = Audit { suspects: Some(self.findings.list.clone()), ..Audit::new(watch) };
        pass(&mut second_pass)?;

        let mut repeated = second_pass.findings.list;
        repeated.retain(|finding| self.findings.list.iter().any(|earlier| finding.repeats(earlier)));
        self.findings.list = repeated;
        Ok(())
    }

    /// Sets the range of ids in the log to `first..next`.
    pub(crate) fn set_bounds(&mut self, first: u64, next: u64) {
        self.next = next;
        let ids = TransId::new(first).zip(TransId::new(next.saturating_sub(1)));
        self.findings.ids = ids.filter(|(first, last)| first <= last);
    }

    /// Adds a finding that involves no lost records.
    pub(crate) fn note(&mut self, severity: Severity, kind: FindingKind, at: Corruption) {
        self.push(Finding { severity, kind, at, gap: None });
    }

    /// Adds a finding for the lost records `first..end`. Adjacent gaps in one file are merged into one finding.
    pub(crate) fn note_gap(&mut self, at: Corruption, first: u64, end: u64) {
        let is_adjacent = |previous: &mut Finding| {
            previous.at.path == at.path && previous.gap.is_some_and(|(_, previous_end)| previous_end == first)
        };
        let (at, first) = match self.findings.list.pop_if(is_adjacent) {
            Some(previous) => (previous.at, previous.gap.map_or(first, |(first, _)| first)),
            None => (at, first),
        };
        let at = at.with_lost_ids(first, end.saturating_sub(1));
        let gap = Some((first, end));
        self.push(Finding { severity: Severity::Damage, kind: FindingKind::Records, at, gap });
    }

    /// Counts records that were verified, and reports progress. An error from the callback aborts the check.
    pub(crate) fn count_records(&mut self, records: u64, bytes: u64) -> Result<(), Error> {
        self.findings.records = self.findings.records.saturating_add(records);
        self.findings.bytes = self.findings.bytes.saturating_add(bytes);
        self.progress.bytes_done = self.progress.bytes_done.saturating_add(bytes);
        (self.watch)(self.progress)
    }

    /// Adds a finding for damage to the log's parameters.
    pub(crate) fn note_metadata(&mut self, at: Corruption) {
        self.note(Severity::Damage, FindingKind::Metadata, at);
    }

    fn push(&mut self, finding: Finding) {
        if self.findings.list.len() < FINDINGS_MAX {
            self.findings.list.push(finding);
        }
    }
}
