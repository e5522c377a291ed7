//! Tests that the failure of an append is reported even if its ticket is dropped.

use std::assert_matches;

use super::*;

/// Returns a log with one record on a full disk, and the ticket of a record that does not fit.
fn failing(sim: &SimDisk, options: &Options) -> (Log, rtrans::Ticket) {
    let log = open_with(&sim.disk(), options);
    fill(&log, 1);
    sim.capacity(0);
    let ticket = log.append_async(TypeNo(1), &vec![1; 100_000]).unwrap();
    (log, ticket)
}

#[test]
fn a_sync_reports_the_failure_of_a_dropped_ticket_once() {
    for options in of_both_formats() {
        for has_failed_before in [false, true] {
            let sim = SimDisk::new(1);
            let (log, _) = failing(&sim, &options);
            if has_failed_before {
                assert_eq!(log.last(), Some(id(1)));
                sim.capacity(1 << 30);
            }
            assert_matches!(log.sync(), Err(Error::DiskFull(_)));
            assert_eq!(log.sync().unwrap(), Some(id(1)));
            log.close().unwrap();
        }
    }
}

#[test]
fn a_close_reports_the_failure_of_a_dropped_ticket_and_still_closes_the_log() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let (log, _) = failing(&sim, &options);
        assert_eq!(log.last(), Some(id(1)));
        sim.capacity(1 << 30);
        assert_eq!(log.append(TypeNo(1), b"takes its id").unwrap(), id(2));
        assert_matches!(log.close(), Err(Error::DiskFull(_)));
        assert!(open_with(&sim.disk(), &options).recovery().is_clean());
    }
}

#[test]
fn a_failure_that_its_caller_has_got_is_not_reported_again() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let (log, ticket) = failing(&sim, &options);
        assert_matches!(ticket.wait(), Err(Error::DiskFull(_)));
        assert_matches!(log.append(TypeNo(1), &vec![1; 100_000]), Err(Error::DiskFull(_)));
        assert_eq!(log.sync().unwrap(), Some(id(1)));
        log.close().unwrap();
    }
}

#[test]
fn a_sync_that_races_with_a_failing_ticket_always_reports_it() {
    let sim = SimDisk::new(1);
    let log = open_with(&sim.disk(), &Options { threads: Threads::Own, ..small() });
    fill(&log, 1);
    sim.capacity(0);
    for _ in 0..1000 {
        drop(log.append_async(TypeNo(1), &[1; 10_000]).unwrap());
        assert_matches!(log.sync(), Err(Error::DiskFull(_)));
        assert_eq!(log.sync().unwrap(), Some(id(1)));
    }
}
