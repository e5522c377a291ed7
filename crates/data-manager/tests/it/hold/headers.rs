//! Tests request headers: which requests get them, their renewal during a download, and that they stay secret.

use std::path::Path;
use std::time::Duration;

use data_manager::data_source::{DataSource, FetchRequest, SourceErrorKind};
use data_manager::event::Event;
use data_manager::options::Mirror;
use data_manager::sources::HttpSource;
use data_manager::{Clock, Hold, RequestHeaders};
use origin::{Fault, Origin, Plan, Site};

use crate::hold::fixture::{PATIENCE, Said, Stock, World, assert_nothing_wrong, expect_event, stocked};

const MIB: u64 = 1 << 20;

fn token(prefix: &str, value: &str) -> RequestHeaders {
    let mut headers = RequestHeaders::default();
    headers.insert(prefix, "Authorization", value).unwrap();
    headers
}

fn open(world: &World, headers: RequestHeaders) -> Hold {
    let mut options = world.options();
    options.headers = headers;
    Hold::open(options).unwrap()
}

fn source(world: &World, headers: RequestHeaders) -> HttpSource {
    let mut options = world.options();
    options.headers = headers;
    HttpSource::new(&options, Clock::system()).unwrap()
}

fn whole(url: &str) -> FetchRequest {
    FetchRequest { url: url.parse().unwrap(), range: None, validator: None }
}

/// Returns the value of a header in each request so far, or `-`.
fn received(origin: &Origin, name: &str) -> Vec<String> {
    origin.log().iter().map(|entry| entry.header(name).unwrap_or("-").to_owned()).collect()
}

fn is_stored(dir: &Path, secret: &str) -> bool {
    std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return is_stored(&path, secret);
        }
        String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(secret)
    })
}

#[test]
fn a_download_resumes_with_a_renewed_token() {
    let stock = [Stock::new(1, &[("a.parquet", 3 * MIB)])];
    let world = stocked(&stock);
    world.origin.require_authorization("old");
    // The token expires during the first response.
    world.origin.set_fault("", Plan::first(1, Fault::Close { after: 2 * MIB }));
    world.origin.add_fault("", Plan::always(Fault::Status(401)));
    let hold = open(&world, token(&world.origin.url(""), "old"));
    let mut watch = hold.watch();
    hold.download_chunk(stock[0].chunk(&world.origin, Said::Blake3)).unwrap();
    let is_denied = |event: &Event| matches!(event, Event::Failed { reason, .. } if reason.contains("401"));
    expect_event(&mut watch, "a rejection", is_denied);

    world.origin.require_authorization("new");
    world.origin.clear_faults();
    hold.set_headers(token(&world.origin.url(""), "new"));
    hold.wait_chunk(stock[0].id(), PATIENCE).unwrap();
    assert_nothing_wrong(&hold, &stock);
    let log = world.origin.log();
    let renewed = log.iter().filter(|entry| entry.header("authorization") == Some("new"));
    assert!(renewed.map(|entry| entry.bytes_sent).sum::<u64>() <= MIB, "{log:?}");
}

#[test]
fn new_headers_end_the_backoff_of_a_rejected_download() {
    let stock = [Stock::new(1, &[("a.parquet", 100)])];
    let world = stocked(&stock);
    world.origin.require_authorization("first");
    let hold = world.open();
    let mut watch = hold.watch();
    hold.download_chunk(stock[0].chunk(&world.origin, Said::Size)).unwrap();
    let backoff_min = Duration::from_secs(30);
    expect_event(
        &mut watch,
        "a long backoff",
        |event| matches!(event, Event::Failed { next_try: Some(delay), .. } if *delay >= backoff_min),
    );

    hold.set_headers(token(&world.origin.url(""), "first"));
    hold.wait_chunk(stock[0].id(), backoff_min / 2).unwrap();
}

#[test]
fn a_rejection_is_temporary_only_for_a_url_with_headers() {
    let world = World::of(Site::new());
    let source = source(&world, token(&world.origin.url("private"), "old"));
    for status in [401, 403] {
        world.origin.set_fault("", Plan::always(Fault::Status(status)));
        let kind_of =
            |path| world.runtime.block_on(source.fetch(whole(&world.origin.url(path)))).unwrap_err().kind;
        assert_eq!(kind_of("private/a"), SourceErrorKind::Internal);
        assert_eq!(kind_of("public/a"), SourceErrorKind::Permanent);
    }
}

#[test]
fn a_mirror_gets_the_headers_of_its_own_prefix() {
    let stock = [Stock::new(1, &[("a.parquet", 100)])];
    let primary = stocked(&stock);
    let mirror = stocked(&stock);
    primary.origin.require_authorization("new");
    let mut options = primary.options();
    options.mirrors = vec![Mirror { prefix: primary.origin.url(""), others: vec![mirror.origin.url("")] }];
    options.headers = token(&primary.origin.url(""), "old");
    options.headers.insert(&mirror.origin.url(""), "X-Key", "mirror").unwrap();

    let hold = Hold::open(options).unwrap();
    hold.download_chunk(stock[0].chunk(&primary.origin, Said::Size)).unwrap();
    hold.wait_chunk(stock[0].id(), PATIENCE).unwrap();
    assert!(received(&mirror.origin, "x-key").iter().all(|value| value == "mirror"));
    assert!(received(&mirror.origin, "authorization").iter().all(|value| value == "-"));
    assert!(received(&primary.origin, "x-key").iter().all(|value| value == "-"));
}

#[test]
fn headers_follow_a_redirect_only_within_their_prefix() {
    let world = World::of(Site::new());
    let other = World::with(1, &[("a", 5)]);
    let redirect = |from, to| world.origin.set_fault(from, Plan::always(Fault::RedirectTo(to)));
    redirect("data/1", world.origin.url("data/2"));
    redirect("data/2", world.origin.url("database"));
    redirect("database", world.origin.url("data/3"));
    redirect("data/3", other.origin.url("data/4"));
    other.origin.set_fault("data/4", Plan::always(Fault::RedirectTo(other.origin.url("1/a"))));
    let mut headers = RequestHeaders::default();
    headers.insert(&world.origin.url("data"), "X-Key", "key").unwrap();

    world.runtime.block_on(source(&world, headers).fetch(whole(&world.origin.url("data/1")))).unwrap();
    assert_eq!(received(&world.origin, "x-key"), ["key", "key", "-", "key"]);
    assert_eq!(received(&other.origin, "x-key"), ["-", "-"]);
}

#[test]
fn every_page_of_a_listing_is_requested_with_the_headers() {
    let world = World::of(Stock::new(1, &[("a.parquet", 100)]).on(Site::new().listing()));
    let source = source(&world, token(&world.origin.url("stock/"), "key"));
    let listed = world.runtime.block_on(source.list(world.origin.url("stock/").parse().unwrap())).unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(received(&world.origin, "authorization"), ["key", "key"]);
}

#[test]
fn a_header_replaces_the_password_in_a_url() {
    let world = World::with(1, &[("a", 5)]);
    let url = world.origin.url("1/a").replace("://", "://ann:word@");
    world.runtime.block_on(source(&world, token(&world.origin.url(""), "key")).fetch(whole(&url))).unwrap();
    let mut sent = world.origin.log().remove(0).headers;
    sent.retain(|header| header.0 == "authorization");
    assert_eq!(sent, [("authorization".to_owned(), "key".to_owned())]);
}

#[test]
fn headers_are_neither_printed_nor_stored() {
    let stock = [Stock::new(1, &[("a.parquet", 100)]), Stock::new(2, &[("a.parquet", 100)])];
    let world = stocked(&stock);
    world.origin.set_fault("stock/2", Plan::always(Fault::Status(403)));
    let mut options = world.options();
    options.headers = token(&world.origin.url(""), "hunter2");
    let hold = Hold::open(options.clone()).unwrap();
    let mut watch = hold.watch();
    for each in &stock {
        hold.download_chunk(each.chunk(&world.origin, Said::Size)).unwrap();
    }
    let failure = expect_event(&mut watch, "a rejection", |event| matches!(event, Event::Failed { .. }));
    hold.wait_chunk(stock[0].id(), PATIENCE).unwrap();

    let source = source(&world, hold.headers());
    let printed = format!("{:?}", (&options, &source, &hold, failure, hold.statuses(), hold.sources()));
    assert!(printed.contains("403") && !printed.contains("hunter2"), "{printed}");
    hold.close();
    assert!(!is_stored(world.path(), "hunter2"));
}
