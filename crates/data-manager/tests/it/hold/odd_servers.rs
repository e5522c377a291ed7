//! Tests servers whose answers are odd, but have the right bytes. Their chunks arrive at the first attempt.

use data_manager::event::Event;
use origin::{Fault, Plan};

use crate::hold::fixture::{Said, Stock, assert_nothing_wrong, first_outcomes, stocked};

/// Downloads a short file and one that takes several requests, once for each kind of descriptor.
fn expect_whole(fault: &Fault, descriptors: &[Said]) {
    let stock = [Stock::new(1, &[("short.parquet", 3_000), ("long.parquet", (33 << 20) + 5)])];
    for said in descriptors {
        let world = stocked(&stock);
        world.origin.set_fault("", Plan::always(fault.clone()));
        let hold = world.open();
        let mut watch = hold.watch();
        hold.download_chunk(stock[0].chunk(&world.origin, *said)).unwrap();
        let events = first_outcomes(&mut watch, &[stock[0].id()]);
        assert_eq!(events.last(), Some(&Event::Ready(stock[0].id())), "{fault:?} with {said:?}");
        assert_nothing_wrong(&hold, &stock);
    }
}

const BARE_OR_DIGESTED: &[Said] = &[Said::Nothing, Said::Blake3];

#[test]
fn the_whole_file_with_206_is_taken_like_one_with_200() {
    expect_whole(&Fault::WideRange { block_bytes: u64::MAX }, BARE_OR_DIGESTED);
}

#[test]
fn a_range_that_is_wider_than_asked_for_is_cut() {
    expect_whole(&Fault::WideRange { block_bytes: 3_000_000 }, BARE_OR_DIGESTED);
    expect_whole(&Fault::WideRange { block_bytes: 17_000_000 }, &[Said::Size]);
    expect_whole(&Fault::OpenRange, &[Said::Size]);
}

#[test]
fn a_range_without_a_total_leads_to_one_request_for_the_whole_file() {
    expect_whole(&Fault::UnknownTotal, BARE_OR_DIGESTED);
}

#[test]
fn a_part_with_200_is_not_taken_for_the_whole_file() {
    expect_whole(&Fault::PartAsOk, BARE_OR_DIGESTED);
}

#[test]
fn an_object_that_is_stored_encoded_arrives_as_stored_if_its_descriptor_says_so() {
    expect_whole(&Fault::StoredEncoding, &[Said::Size, Said::Blake3, Said::Sha256]);
}

#[test]
fn an_encoded_body_is_refused_if_nothing_shows_that_it_is_the_file() {
    let stock = [Stock::new(1, &[("a.parquet", 3_000)])];
    for (fault, said) in [
        (Fault::StoredEncoding, Said::Nothing),
        (Fault::GzipEncoding, Said::Nothing),
        (Fault::GzipEncoding, Said::Size),
    ] {
        let world = stocked(&stock);
        world.origin.set_fault("", Plan::first(1, fault));
        let hold = world.open();
        let mut watch = hold.watch();
        hold.download_chunk(stock[0].chunk(&world.origin, said)).unwrap();
        let last = first_outcomes(&mut watch, &[stock[0].id()]).pop();
        assert!(
            matches!(&last, Some(Event::Failed { reason, .. }) if reason.contains("Content-Encoding")),
            "{last:?}"
        );
    }
}
