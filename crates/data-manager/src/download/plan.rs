//! `FilePlan`: which ranges of a file are complete, which are being downloaded, and which come next. Pure.
//!
//! A run first *claims* the whole next gap of the file. Just before its first request, it *trims* the claim to the
//! length that suits the source. The rest is then free for other runs.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::data_source::Validator;
use crate::digest::{Algorithm, Checksum, SEGMENT_BYTES, file_sum, segment_count, segment_len};

/// The state of one file's download.
#[derive(Debug, Default)]
pub(crate) struct FilePlan {
    /// The length of the file, once known.
    pub(crate) total: Option<u64>,
    /// The version of the object that the parts belong to.
    pub(crate) validator: Option<Validator>,
    /// The content encoding that a response had. It may explain a wrong digest.
    pub(crate) encoding: Option<String>,
    /// Segments that are written and hashed.
    done: BTreeMap<u64, Checksum>,
    /// The claimed byte ranges, as a map from start to end. A run of unknown length ends at `u64::MAX`.
    claimed: BTreeMap<u64, u64>,
    /// The start of the claim that has not been trimmed yet. There is at most one, and no other can be made meanwhile.
    untrimmed: Option<u64>,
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

    /// Claims the next missing range for a new run. An empty range means an object of unknown length, from its
    /// beginning.
    pub(crate) fn claim(&mut self) -> Option<Range<u64>> {
        // A single request finds out how long the object is.
        let is_for_one = self.total.is_none() || self.is_whole_only;
        if self.untrimmed.is_some() || self.is_complete() || (is_for_one && !self.claimed.is_empty()) {
            return None;
        }

        let Some(total) = self.total else {
            self.take(0, u64::MAX);
            return Some(0..0);
        };
        if self.is_whole_only {
            self.done.clear();
            self.take(0, total);
            return Some(0..total);
        }

        let segments = segment_count(total);
        let first = (0..segments).find(|index| self.is_free(*index))?;
        let start = first * SEGMENT_BYTES;
        let claimed = self.claimed.range(start..).next().map(|(next, _)| *next);
        let done = self.done.range(first..).next().map(|(next, _)| next * SEGMENT_BYTES);
        let range = start..[claimed, done].into_iter().flatten().fold(total, u64::min);
        self.take(range.start, range.end);
        Some(range)
    }

    fn take(&mut self, start: u64, end: u64) {
        self.claimed.insert(start, end);
        self.untrimmed = Some(start);
    }

    /// Trims the claim at `start` to `bytes`, rounded up to whole segments, and frees the rest for other runs. Returns
    /// the new end, or `None` if the claim was already trimmed or the file's length is unknown.
    pub(crate) fn trim_claim(&mut self, start: u64, bytes: u64) -> Option<u64> {
        self.untrimmed.take_if(|untrimmed| *untrimmed == start)?;
        self.total?;
        let end = self.claimed.get_mut(&start)?;
        if !self.is_whole_only {
            let cut = start.saturating_add(bytes.max(1)).checked_next_multiple_of(SEGMENT_BYTES);
            *end = u64::min(*end, cut.unwrap_or(u64::MAX));
        }
        Some(*end)
    }

    fn is_free(&self, index: u64) -> bool {
        let begin = index * SEGMENT_BYTES;
        let is_claimed = self.claimed.range(..=begin).next_back().is_some_and(|(_, end)| *end > begin);
        !is_claimed && !self.done.contains_key(&index)
    }

    /// Records the object's length and version from a response. The first response sets them, and later ones must
    /// agree. Returns whether the part map must be updated.
    ///
    /// # Errors
    /// Returns the difference if the object has another length or version than before.
    pub(crate) fn observe(
        &mut self,
        total: Option<u64>,
        validator: Option<&Validator>,
    ) -> Result<bool, String> {
        if let (Some(known), Some(total)) = (self.total, total)
            && known != total
        {
            return Err(format!("the object has {total} bytes, and {known} were expected"));
        }
        if let (Some(known), Some(validator)) = (&self.validator, validator)
            && known != validator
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

    /// Sets the end of the run that begins at `start`, because its length is known now or the run was
    /// shortened.
    pub(crate) fn set_claim_end(&mut self, start: u64, end: u64) {
        if let Some(claimed) = self.claimed.get_mut(&start) {
            *claimed = end;
        }
    }

    pub(crate) fn segment_done(&mut self, index: u64, sum: Checksum) {
        self.done.insert(index, sum);
    }

    /// Ends a run. Segments that are not done can be claimed again.
    pub(crate) fn release(&mut self, start: u64) {
        self.claimed.remove(&start);
        self.untrimmed.take_if(|untrimmed| *untrimmed == start);
    }

    /// Ends all runs.
    pub(crate) fn release_all(&mut self) {
        self.claimed.clear();
        self.untrimmed = None;
    }

    /// Makes a single request download the whole object from now on.
    pub(crate) fn fetch_whole(&mut self) {
        self.is_whole_only = true;
    }

    /// Forgets everything except `total`, the length in the descriptor, and whether a single request must
    /// download the whole object.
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
