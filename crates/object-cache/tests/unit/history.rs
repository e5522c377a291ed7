//! Tests of the rules that select a version for a request. Times are in seconds.

use buckets::ObjectHeaders;

use super::ReadKind::{QueryStart, Range, Tagged, Whole};
use super::*;
use crate::part_bounds::PartBounds;

fn at(seconds: f64) -> Duration {
    Duration::from_secs_f64(1_000.0 + seconds)
}

/// Returns a version with parts that end at these offsets. The last one is its size. With only that one, it is
/// not Parquet.
fn version(etag: &str, ends: &[u64]) -> Version {
    let (size, ends) = ends.split_last().unwrap();
    let last_modified = chrono::DateTime::UNIX_EPOCH;
    let meta = ObjectMeta {
        location: "a".into(),
        last_modified,
        size: *size,
        e_tag: Some(etag.into()),
        version: None,
    };
    let version = Version::new(meta, ObjectHeaders::default());
    let parts: Vec<_> = [4].iter().chain(ends).zip(ends).map(|(start, end)| *start..*end).collect();
    version.content.bounds.set(PartBounds::with(&parts)).unwrap();
    version
}

impl History {
    fn tell(&mut self, etag: &str, ends: &[u64], seconds: f64) {
        self.record(version(etag, ends), true, at(seconds), at(seconds));
    }

    /// Returns the tag of the version that a request gets, or what it gets instead.
    fn gets(&mut self, kind: &ReadKind<'_>, seconds: f64) -> String {
        match self.choose(kind, at(seconds)) {
            Choice::Version(version) => {
                if matches!(kind, QueryStart | Range(_)) {
                    self.record_read(&version, at(seconds));
                }
                version.meta.e_tag.clone().unwrap()
            }
            Choice::Wait(time) => format!("wait {:.1}", time.as_secs_f64()),
            Choice::Absent => "absent".into(),
            Choice::Ambiguous => "412".into(),
        }
    }

    #[track_caller]
    fn expect(&mut self, steps: &[(f64, ReadKind<'_>, &str)]) {
        for (seconds, kind, expected) in steps {
            assert_eq!(self.gets(kind, *seconds), *expected, "{kind:?} after {seconds} s");
        }
    }
}

#[test]
fn every_request_needs_a_recent_answer_of_the_store() {
    let mut history = History::default();
    assert!(!history.is_fresh(&Whole, at(0.0)));
    history.tell("1", &[900], 0.0);
    for kind in [Range(5..6), Tagged("\"other\", W/\"1\"")] {
        assert!(history.is_fresh(&kind, at(1.9)) && !history.is_fresh(&kind, at(2.0)), "{kind:?}");
    }
    assert!(
        history.is_fresh(&QueryStart, at(0.05)) && !history.is_fresh(&QueryStart, at(0.1)),
        "its bytes are not here"
    );
    assert!(!history.is_fresh(&Tagged("2"), at(0.05)), "the reader knows more");
    history.expire(at(0.05));
    assert!(!history.is_fresh(&Range(5..6), at(0.05)));
}

#[test]
fn earlier_ranges_do_not_choose_a_version() {
    let mut history = History::default();
    history.tell("1", &[1_000], 0.0);
    history.expect(&[(0.0, QueryStart, "1"), (0.0, Range(0..100), "1"), (0.0, Range(100..200), "1")]);
    history.tell("2", &[2_000], 3.0);
    history.expect(&[
        (3.0, Range(100..200), "2"),
        (3.0, Range(0..1_000), "2"),
        (3.0, QueryStart, "2"),
        (3.0, Tagged("1"), "1"),
    ]);
}

#[test]
fn columns_without_the_tail_that_came_with_the_footer_get_their_version() {
    let mut history = History::default();
    for (seconds, etag, ends) in
        [(0.0, "1", [160_158, 320_312, 480_466, 481_196]), (1.0, "2", [160_166, 320_328, 480_490, 481_220])]
    {
        history.tell(etag, &ends, seconds);
        history.expect(&[(seconds, QueryStart, etag)]);
    }
    let parts = [
        (320_312..481_196 - 16_384, "1"),
        (4..481_196 - 262_144, "1"),
        (320_328..481_220 - 16_384, "2"),
        (4..481_220 - 16_384, "2"),
        (320_313..481_196 - 16_384, "2"),
        (320_312..481_196 - 16_000, "2"),
    ];
    history.expect(&parts.map(|(range, etag)| (1.5, Range(range), etag)));
}

#[test]
fn a_range_that_fits_only_an_earlier_footer_gets_that_version_for_ten_minutes() {
    let mut history = History::default();
    for (seconds, etag, ends) in
        [(0.0, "1", [700, 750, 1_000]), (1.0, "2", [900, 950, 1_009]), (2.0, "3", [800, 850, 1_005])]
    {
        history.tell(etag, &ends, seconds);
        history.expect(&[(seconds, QueryStart, etag)]);
    }
    let parts = [
        (4..700, "1"),
        (700..750, "1"),
        (700..701, "3"),
        (699..700, "3"),
        (4..950, "2"),
        (800..850, "3"),
        (990..1_000, "1"),
        (4..6, "3"),
    ];
    history.expect(&parts.map(|(range, etag)| (3.0, Range(range), etag)));
    history.expect(&[
        (599.0, Range(4..700), "1"),
        (600.0, Range(4..700), "3"),
        (600.0, Tagged("1"), "3"),
        (600.0, Tagged("2"), "2"),
    ]);
}

#[test]
fn a_removed_object_has_only_ranges_left() {
    let mut history = History::default();
    history.tell("1", &[900], 0.0);
    history.record_absence(at(1.0));
    history.expect(&[Whole, QueryStart, Range(0..16), Range(900..901)].map(|kind| (1.0, kind, "absent")));
    history.expect(&[Range(5..6), Range(0..900), Tagged("1")].map(|kind| (599.0, kind, "1")));
    history.expect(&[Range(5..6), Tagged("1")].map(|kind| (600.0, kind, "absent")));
}

#[test]
fn a_new_query_waits_for_parquet_with_the_same_offsets_and_a_long_one_is_refused() {
    let mut history = History::default();
    history.tell("1", &[100, 200, 300], 0.0);
    history.expect(&[(0.0, Range(4..100), "1")]);
    history.tell("2", &[100, 200, 300, 400], 3.0);
    history.expect(&[
        (3.0, Whole, "2"),
        (3.0, Tagged("2"), "2"),
        (5.9, Range(4..100), "1"),
        (6.0, QueryStart, "wait 0.9"),
        (7.9, Range(100..200), "1"),
        (8.0, Range(100..200), "412"),
        (8.4, Range(0..100), "wait 0.5"),
        (8.9, QueryStart, "2"),
        (8.9, Range(100..200), "2"),
    ]);
    history.tell("3", &[100, 200, 300, 400], 9.0);
    history.expect(&[(12.9, Range(100..200), "2"), (13.0, Range(100..200), "412")]);
}

#[test]
fn parquet_with_the_same_offsets_is_shown_at_once_if_nobody_reads_it_or_a_reader_knows_it() {
    for (seconds, kind) in [(1.0, QueryStart), (3.0, Range(350..400))] {
        let mut history = History::default();
        history.tell("1", &[100, 200, 300], 0.0);
        history.expect(&[(0.0, Range(4..100), "1")]);
        history.tell("2", &[100, 200, 290, 400], seconds);
        history.expect(&[(seconds, kind, "2"), (seconds, Range(100..200), "2")]);
    }
}

#[test]
fn a_version_also_waits_for_readers_of_the_one_before_the_last() {
    let mut history = History::default();
    history.tell("1", &[100, 200, 300], 0.0);
    history.tell("2", &[150, 250, 350], 1.0);
    history.expect(&[(1.0, Range(4..100), "1")]);
    history.tell("3", &[100, 200, 300], 2.0);
    history.expect(&[(2.0, Range(100..200), "1"), (2.0, QueryStart, "wait 1.0"), (3.0, QueryStart, "3")]);
}

#[test]
fn other_formats_change_between_two_queries() {
    let mut history = History::default();
    history.tell("1", &[900], 0.0);
    history.expect(&[(1.9, QueryStart, "1")]);
    history.tell("2", &[900], 2.0);
    history.expect(&[
        (2.0, Range(5..6), "1"),
        (2.5, QueryStart, "wait 0.5"),
        (2.9, Range(0..5), "1"),
        (3.8, Range(5..6), "1"),
        (4.0, Range(5..6), "412"),
        (4.8, Range(5..6), "2"),
    ]);
    history.tell("3", &[1_000], 5.0);
    history.expect(&[(5.0, Range(900..u64::MAX), "3")]);
}

#[test]
fn the_same_bytes_get_their_new_time_and_headers() {
    let mut history = History::default();
    history.tell("\"0x8DC\"", &[900], 0.0);
    let content = Arc::clone(&history.newest().unwrap().content);
    history.record(version("0x8DC", &[900]), false, at(1.0), at(1.0));
    assert!(history.is_fresh(&Range(5..6), at(1.9)));
    assert!(!history.is_fresh(&Range(5..6), at(2.0)), "a list does not show the right to read");
    let mut again = version("0x8DC", &[900]);
    again.meta.last_modified += chrono::TimeDelta::days(1);
    history.record(again, false, at(1.5), at(1.5));
    assert!(!history.is_fresh(&Range(5..6), at(1.5)), "it may have other headers");
    let newest = history.newest().unwrap();
    assert!(newest.meta.last_modified.timestamp() == 86_400 && Arc::ptr_eq(&newest.content, &content));
}

#[test]
fn an_answer_to_an_older_question_changes_nothing() {
    let mut history = History::default();
    history.tell("2", &[900], 5.0);
    history.record(version("1", &[900]), true, at(4.0), at(6.0));
    history.record_absence(at(4.0));
    history.expect(&[(6.9, Range(5..6), "2")]);
    history.record_write(at(7.0));
    history.record(version("2", &[900]), true, at(6.5), at(7.1));
    assert!(!history.is_fresh(&Range(5..6), at(7.1)), "it was written since");
    history.tell("3", &[900], 7.2);
    history.expect(&[(7.2, Range(5..6), "3")]);
}

#[test]
fn a_restart_keeps_the_rules_and_their_times() {
    let mut history = History::default();
    history.restore(Some(version("1", &[150, 250])), at(-599.0), Duration::ZERO, at(0.0));
    history.restore(Some(version("2", &[100, 300])), at(-3.0), at(0.0), at(0.0));
    assert!(!history.is_fresh(&Range(5..6), at(0.0)) && history.last_response_at() == Some(at(-3.0)));
    history.tell("3", &[100, 300], 0.0);
    history.expect(&[
        (0.0, Range(4..150), "1"),
        (1.0, Range(4..150), "2"),
        (1.5, QueryStart, "wait 0.5"),
        (2.0, QueryStart, "3"),
    ]);
}
