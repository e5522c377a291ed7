//! Tests servers whose responses are odd, but have the right bytes. Their chunks arrive at the first attempt.

use std::assert_matches;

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
fn a_chunked_part_without_any_length_is_not_taken_for_the_whole_file() {
    expect_whole(&Fault::ChunkedPart { bytes_max: u64::MAX }, &[Said::Nothing, Said::Size, Said::Sha256]);
}

#[test]
fn a_chunked_part_that_is_shorter_than_the_range_is_not_taken_for_the_whole_file() {
    expect_whole(&Fault::ChunkedPart { bytes_max: 1_234 }, &[Said::Nothing]);
}

#[test]
fn a_part_that_lacks_the_last_byte_of_the_range_is_not_taken_for_the_whole_file() {
    expect_whole(&Fault::BarePart { bytes_max: (32 << 20) - 1 }, &[Said::Nothing]);
}

#[test]
fn a_part_that_is_cut_at_a_round_length_is_not_taken_for_the_whole_file() {
    expect_whole(&Fault::BarePart { bytes_max: 8 << 20 }, &[Said::Nothing, Said::Size]);
    expect_whole(&Fault::BarePart { bytes_max: 1_000_001 }, &[Said::Nothing]);
}

#[test]
fn a_total_that_only_repeats_the_range_is_not_believed() {
    expect_whole(&Fault::PartAsTotal, &[Said::Nothing]);
}

#[cfg(feature = "object-store")]
#[test]
fn a_bare_part_from_an_object_store_is_not_taken_for_the_whole_file() {
    let stock = Stock::new(1, &[("long.parquet", (33 << 20) + 5)]);
    let world = stocked(std::slice::from_ref(&stock));
    world.origin.set_fault("", Plan::always(Fault::BarePart { bytes_max: u64::MAX }));
    let endpoint = world.origin.url("");
    let variables = [
        ("AWS_ENDPOINT", endpoint.trim_end_matches('/')),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "name"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_REGION", "eu-north-1"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let store = data_manager::sources::ObjectSource::from_variables(
        &world.options(),
        host::Clock::system(),
        variables,
    );
    let mut parts = data_manager::Parts::default();
    parts.sources.push(("s3".to_owned(), std::sync::Arc::new(store.unwrap())));
    let hold = data_manager::Hold::open_with(world.options(), parts).unwrap();
    let mut chunk = stock.chunk(&world.origin, Said::Nothing);
    chunk.files.insert("long.parquet".to_owned(), format!("s3://{}", stock.path(0)));
    hold.download_chunk(chunk).unwrap();
    let pin = hold.wait_chunk(stock.id(), crate::hold::fixture::PATIENCE).unwrap();
    assert!(stock.is_in(pin.path()));
}

#[test]
fn a_file_whose_long_ranges_are_forbidden_is_asked_for_without_a_range() {
    expect_whole(&Fault::RefuseLongRange { status: 403, bytes_max: 4 << 20 }, BARE_OR_DIGESTED);
}

#[test]
fn a_file_whose_ranges_are_all_refused_is_asked_for_without_a_range() {
    for status in [400, 403, 413, 416, 501] {
        expect_whole(&Fault::RefuseLongRange { status, bytes_max: 0 }, &[Said::Nothing]);
    }
}

#[test]
fn a_file_that_is_only_sent_in_short_parts_is_asked_for_in_those() {
    expect_whole(&Fault::RefuseLongBody { bytes_max: 4 << 20 }, BARE_OR_DIGESTED);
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
        assert_matches!(&last, Some(Event::Failed { reason, .. }) if reason.contains("Content-Encoding"),
            "{last:?}"
        );
    }
}
