//! `FilePlan`: divides the download of one file among concurrent runs. It tracks which segments are done, which are
//! being downloaded, and which come next. Pure.
//!
//! A run first *claims* (reserves) the whole next gap of the file. Only just before its first request does it know its
//! source, and *trims* the claim to the length that suits that source. The rest is then free for other runs.
//!
//! The *object* is the file at its source. The *part map* is the copy of this state on disk, from which a later
//! attempt resumes.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::data_source::Validator;
use crate::digest::{Algorithm, Checksum, SEGMENT_BYTES, file_sum, segment_count, segment_len};

/// The state of one file's download.
#[derive(Debug, Default)]
pub(crate) struct FilePlan {
    /// The length of the file, once known.
    pub(crate) total: Option<u64>,
    /// The version (`ETag`) of the object that the segments in `done` came from.
    pub(crate) validator: Option<Validator>,
    /// The `Content-Encoding` of a response, if it had one. It appears in the error message for a wrong digest.
    pub(crate) encoding: Option<String>,
    /// The checksums of the segments that are written, by segment index.
    done: BTreeMap<u64, Checksum>,
    /// The claimed byte ranges, as a map from start to end. A run of unknown length ends at `u64::MAX`.
    claimed: BTreeMap<u64, u64>,
    /// The start of the claim that has not been trimmed yet. There is at most one, and no other can be made meanwhile.
    untrimmed_start: Option<u64>,
    /// Whether a single request must download the whole file, because the source's ranges cannot be combined. Such a
    /// request cannot be resumed.
    pub(crate) is_whole_only: bool,
    /// Whether the part map has the current length and validator.
    is_recorded: bool,
}

impl FilePlan {
    /// `total` is the length in the descriptor, if there is one.
    pub(crate) fn new(total: Option<u64>) -> FilePlan {
        FilePlan { total, ..FilePlan::default() }
    }

    /// Resumes with the segments that an earlier attempt has staged.
    pub(crate) fn resume(&mut self, total: u64, validator: Option<Validator>, done: BTreeMap<u64, Checksum>) {
        self.total = Some(total);
        self.validator = validator;
        self.done = done;
        self.is_recorded = true;
    }

    /// Returns how many bytes are written and hashed.
    pub(crate) fn done_bytes(&self) -> u64 {
        self.total.map_or(0, |total| self.done.keys().map(|index| segment_len(*index, total)).sum())
    }

    /// Returns whether every segment is done.
    pub(crate) fn is_complete(&self) -> bool {
        self.total.is_some_and(|total| u64::try_from(self.done.len()) == Ok(segment_count(total)))
    }

    /// Returns the file's checksum if the file is complete.
    pub(crate) fn sum(&self, algorithm: Algorithm) -> Option<Checksum> {
        let sums: Vec<Checksum> = self.done.values().copied().collect();
        file_sum(algorithm, self.total?, &sums)
    }

    /// Claims the next missing byte range for a new run. Returns `None` if nothing can be claimed now. The range
    /// `0..0` stands for the whole of an object whose length is unknown.
    pub(crate) fn claim(&mut self) -> Option<Range<u64>> {
        // While the length is unknown, only one request runs. Its response reveals the length.
        let needs_single_request = self.total.is_none() || self.is_whole_only;
        if self.untrimmed_start.is_some()
            || self.is_complete()
            || (needs_single_request && !self.claimed.is_empty())
        {
            return None;
        }

        let Some(total) = self.total else {
            self.insert_claim(0, u64::MAX);
            return Some(0..0);
        };
        if self.is_whole_only {
            // The single request starts at byte 0, and overwrites the segments that are done.
            self.done.clear();
            self.insert_claim(0, total);
            return Some(0..total);
        }

        let segment_total = segment_count(total);
        let first_free_segment = (0..segment_total).find(|index| self.is_free(*index))?;
        let start = first_free_segment * SEGMENT_BYTES;
        let next_claim_start = self.claimed.range(start..).next().map(|(claim_start, _)| *claim_start);
        let next_done_start =
            self.done.range(first_free_segment..).next().map(|(index, _)| index * SEGMENT_BYTES);
        let end = [next_claim_start, next_done_start].into_iter().flatten().fold(total, u64::min);
        let range = start..end;
        self.insert_claim(range.start, range.end);
        Some(range)
    }

    fn insert_claim(&mut self, start: u64, end: u64) {
        self.claimed.insert(start, end);
        self.untrimmed_start = Some(start);
    }

    /// Trims the claim at `start` to `bytes`, rounded up to whole segments, and frees the rest for other runs. Returns
    /// the new end, or `None` if the claim was already trimmed or the file's length is unknown.
    pub(crate) fn trim_claim(&mut self, start: u64, bytes: u64) -> Option<u64> {
        self.untrimmed_start.take_if(|claim_start| *claim_start == start)?;
        // The claim on a file of unknown length stays as it is.
        self.total?;
        let end = self.claimed.get_mut(&start)?;
        if !self.is_whole_only {
            let trimmed_end = start.saturating_add(bytes.max(1)).checked_next_multiple_of(SEGMENT_BYTES);
            *end = u64::min(*end, trimmed_end.unwrap_or(u64::MAX));
        }
        Some(*end)
    }

    /// Returns whether a segment is neither claimed nor done.
    fn is_free(&self, index: u64) -> bool {
        let segment_start = index * SEGMENT_BYTES;
        let is_claimed =
            self.claimed.range(..=segment_start).next_back().is_some_and(|(_, end)| *end > segment_start);
        !is_claimed && !self.done.contains_key(&index)
    }

    /// Records the object's length and version from a response. The first response sets them, and later ones must
    /// agree. Returns whether the part map must be updated.
    ///
    /// # Errors
    /// Returns a description of the mismatch if the object has another length or version than before.
    pub(crate) fn observe(
        &mut self,
        total: Option<u64>,
        validator: Option<&Validator>,
    ) -> Result<bool, String> {
        if let (Some(known_total), Some(total)) = (self.total, total)
            && known_total != total
        {
            return Err(format!("the object has {total} bytes, and {known_total} were expected"));
        }
        if let (Some(known_validator), Some(validator)) = (&self.validator, validator)
            && known_validator != validator
        {
            return Err("the object has changed since its download began".to_string());
        }

        let is_new_version = self.validator.is_none() && validator.is_some();
        self.total = self.total.or(total);
        self.validator = self.validator.take().or_else(|| validator.cloned());
        let must_record = self.total.is_some() && (is_new_version || !self.is_recorded);
        self.is_recorded |= must_record;
        Ok(must_record)
    }

    /// Sets the end of the claim that begins at `start`, after a response has shown how far its run goes.
    pub(crate) fn set_claim_end(&mut self, start: u64, end: u64) {
        if let Some(claim_end) = self.claimed.get_mut(&start) {
            *claim_end = end;
        }
    }

    pub(crate) fn segment_done(&mut self, index: u64, sum: Checksum) {
        self.done.insert(index, sum);
    }

    /// Releases the claim that begins at `start`. Its segments that are not done can be claimed again.
    pub(crate) fn release(&mut self, start: u64) {
        self.claimed.remove(&start);
        self.untrimmed_start.take_if(|claim_start| *claim_start == start);
    }

    /// Releases all claims.
    pub(crate) fn release_all(&mut self) {
        self.claimed.clear();
        self.untrimmed_start = None;
    }

    /// Makes a single request download the whole object from now on.
    pub(crate) fn fetch_whole(&mut self) {
        self.is_whole_only = true;
    }

    /// Discards all progress and claims, and keeps only `is_whole_only`. `total` is the length in the descriptor, if
    /// there is one.
    pub(crate) fn restart(&mut self, total: Option<u64>) {
        self.total = total;
        self.validator = None;
        self.encoding = None;
        self.is_recorded = false;
        self.done.clear();
        self.release_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL: u64 = 8 * SEGMENT_BYTES;

    fn drain(plan: &mut FilePlan) -> Vec<Range<u64>> {
        std::iter::from_fn(|| {
            plan.claim().inspect(|run| assert!(plan.trim_claim(run.start, TOTAL).is_some()))
        })
        .collect()
    }

    #[test]
    fn what_a_request_does_not_settle_for_is_for_the_next_one() {
        let mut plan = FilePlan::new(Some(TOTAL + 5));
        assert_eq!(plan.claim(), Some(0..TOTAL + 5));
        assert_eq!(plan.claim(), None, "until its request is made, the first has all of it");
        assert_eq!(plan.trim_claim(0, SEGMENT_BYTES + 1), Some(2 * SEGMENT_BYTES), "segments are not cut");
        assert_eq!(plan.trim_claim(0, 1), None, "its later requests are for the same");
        assert_eq!(plan.claim(), Some(2 * SEGMENT_BYTES..TOTAL + 5));
        assert_eq!(plan.trim_claim(2 * SEGMENT_BYTES, TOTAL), Some(TOTAL + 5));
        assert_eq!(plan.claim(), None);
    }

    #[test]
    fn an_object_that_is_fetched_whole_is_not_shared() {
        let mut plan = FilePlan::new(Some(TOTAL));
        plan.fetch_whole();
        assert_eq!(plan.claim(), Some(0..TOTAL));
        assert_eq!(plan.trim_claim(0, 1), Some(TOTAL));
        assert_eq!(plan.claim(), None);
    }

    #[test]
    fn a_run_that_ends_before_its_request_was_made_leaves_all_of_it() {
        let mut plan = FilePlan::new(Some(TOTAL));
        for _ in 0..2 {
            assert_eq!(plan.claim(), Some(0..TOTAL));
            plan.release(0);
        }
        assert_eq!(plan.claim(), Some(0..TOTAL));
        plan.release_all();
        assert_eq!(plan.claim(), Some(0..TOTAL));
    }

    #[test]
    fn an_empty_file_is_complete_without_a_request() {
        let mut plan = FilePlan::new(Some(0));
        assert_eq!(plan.claim(), None);
        assert_eq!(plan.sum(Algorithm::Blake3), Some(Checksum::Blake3(*blake3::hash(b"").as_bytes())));
    }

    #[test]
    fn one_request_finds_out_the_length_before_others_start() {
        let mut plan = FilePlan::new(None);
        assert_eq!(plan.claim(), Some(0..0));
        assert_eq!(plan.trim_claim(0, TOTAL), None);
        assert_eq!(plan.claim(), None);
        plan.observe(Some(100 << 20), None).expect("first answer");
        plan.set_claim_end(0, 16 << 20);
        assert_eq!(plan.claim(), Some(16 << 20..100 << 20));
    }

    #[test]
    fn what_was_done_before_is_not_fetched_again() {
        let mut plan = FilePlan::new(None);
        let done = BTreeMap::from([(0, Checksum::Xxh3([0; 16])), (2, Checksum::Xxh3([2; 16]))]);
        plan.resume(3 * SEGMENT_BYTES + 1, None, done);
        assert_eq!(
            drain(&mut plan),
            [SEGMENT_BYTES..2 * SEGMENT_BYTES, 3 * SEGMENT_BYTES..3 * SEGMENT_BYTES + 1]
        );
    }

    #[test]
    fn another_version_of_the_object_is_refused() {
        let mut plan = FilePlan::new(None);
        let first = Validator("\"a\"".to_string());
        plan.observe(Some(10), Some(&first)).expect("first answer");
        assert!(plan.observe(Some(11), Some(&first)).is_err());
        assert!(plan.observe(Some(10), Some(&Validator("\"b\"".to_string()))).is_err());
        assert_eq!(plan.observe(Some(10), Some(&first)), Ok(false));
    }

    #[test]
    fn a_released_run_is_claimed_again_without_its_done_segments() {
        let mut plan = FilePlan::new(Some(TOTAL));
        assert_eq!(plan.claim(), Some(0..TOTAL));
        plan.segment_done(0, Checksum::Xxh3([0; 16]));
        plan.release(0);
        assert_eq!(plan.claim(), Some(SEGMENT_BYTES..TOTAL));
    }
}
