//! A real S3 client against a scripted server on the loopback address.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};

use host::Clock;

use super::*;
use crate::store::Store;

const TIMEOUT: Duration = Duration::from_secs(2);
const EMPTY_LIST: &str = "<ListBucketResult></ListBucketResult>";
const DELETED: &str = "<DeleteResult><Deleted><Key>p/a</Key></Deleted></DeleteResult>";

enum Reply {
    Whole(u16, Vec<u8>),
    /// Announces the whole body, sends this much of it, and hangs.
    Stall(Vec<u8>, usize),
    /// Sends nothing until the client closes the connection.
    Hang,
}

fn ok(body: impl Into<Vec<u8>>) -> Reply {
    Reply::Whole(200, body.into())
}

fn error(status: u16, code: &str) -> Reply {
    Reply::Whole(status, format!("<Error><Code>{code}</Code></Error>").into())
}

/// Opens a place on a new server. The script gets the head and the body of each request.
fn place(script: impl Fn(&str, &[u8]) -> Reply + Send + Sync + 'static) -> RemotePlace {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let script = Arc::new(script);
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let accept = move || {
        for connection in listener.incoming().flatten() {
            let script = Arc::clone(&script);
            thread::Builder::new().spawn(move || serve(&connection, &*script)).unwrap();
        }
    };
    thread::Builder::new().spawn(accept).unwrap();
    let variables =
        [("AWS_ALLOW_HTTP", "true"), ("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "key")];
    let settings =
        Settings::from_variables(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let connection = ConnectionSettings {
        endpoint: Some(endpoint),
        answer_max: Some(TIMEOUT),
        ..ConnectionSettings::default()
    };
    RemotePlace::open(&Url::parse("s3://bucket/p").unwrap(), &settings, &connection, OutageRetry::default())
        .unwrap()
}

/// Serves one request. Returns `None` if the client has gone.
fn serve(mut connection: &TcpStream, script: &dyn Fn(&str, &[u8]) -> Reply) -> Option<()> {
    let mut reader = BufReader::new(connection);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|len| *len > 0)?;
    }
    let mut body = vec![0; header(&head, "content-length").map_or(0, |len| len.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let (status, body, len) = match script(&head, &body) {
        Reply::Whole(status, body) => (status, body, usize::MAX),
        Reply::Stall(body, len) => (200, body, len),
        Reply::Hang => return reader.fill_buf().ok().map(drop),
    };
    let range =
        range_of(&head).map(|(first, last)| format!("content-range: bytes {first}-{last}/99999999\r\n"));
    let head = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"e\"\r\nlast-modified: Fri, 01 Jan 2021 00:00:00 GMT\r\n\
         content-length: {}\r\n{}\r\n",
        body.len(),
        range.unwrap_or_default()
    );
    connection.write_all(&[head.as_bytes(), &body[..len.min(body.len())]].concat()).ok()?;
    reader.fill_buf().ok().map(drop)
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn range_of(head: &str) -> Option<(usize, usize)> {
    let (first, last) = header(head, "range")?.strip_prefix("bytes=")?.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?))
}

fn content(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

#[test]
fn a_put_that_is_stored_and_then_hangs_is_recognised_by_its_duplicate() {
    let stored = Mutex::new(None::<Vec<u8>>);
    let place = place(move |head, body| match (head.starts_with("PUT"), &mut *stored.lock().unwrap()) {
        (true, stored @ None) => {
            *stored = Some(body.to_vec());
            Reply::Hang
        }
        (true, Some(_)) => error(412, "PreconditionFailed"),
        (false, stored) => stored.clone().map_or(error(404, "NoSuchKey"), ok),
    });
    assert_eq!(place.put_new("a", content((1 << 20) + 7).into()).unwrap(), Created::Now);
    assert_eq!(place.put_new("a", "other".into()).unwrap(), Created::Before);
}

#[test]
fn a_large_upload_reports_its_progress() {
    let place = place(|_, _| ok(""));
    let progress = Progress::default();
    let path = place.path("a");
    let bytes = Bytes::from(content(1 << 20));
    let (advanced, uploaded) = place.runtime.block_on(async {
        tokio::join!(
            tokio::time::timeout(Duration::from_secs(30), progress.advanced()),
            place.upload(&path, &bytes, PutMode::Overwrite, progress.clone())
        )
    });
    advanced.unwrap();
    uploaded.unwrap();
}

#[test]
fn a_listing_outlasts_the_timeout_while_probes_succeed() {
    let (sender, probes) = mpsc::sync_channel(16);
    let probes = Mutex::new(probes);
    let is_first = AtomicBool::new(true);
    let place = place(move |head, _| {
        if head.starts_with("HEAD") {
            sender.send(()).unwrap();
            return Reply::Whole(404, Vec::new());
        }
        if !is_first.swap(false, Ordering::Relaxed) {
            return Reply::Hang;
        }
        // The third probe comes after one and a half timeouts.
        assert_eq!(probes.lock().unwrap().iter().take(3).count(), 3);
        ok(EMPTY_LIST)
    });
    assert!(place.list("d", "").unwrap().is_empty());
}

#[test]
fn a_long_download_that_stalls_continues_where_it_was() {
    const LEN: usize = 5 << 20;
    let place = place(|head, _| match range_of(head) {
        Some((first, last)) => Reply::Whole(206, content(LEN)[first..=last].to_vec()),
        None => Reply::Stall(content(LEN), 1000),
    });
    let mut read = Vec::new();
    assert!(place.get_pieces("a", LEN as u64, &mut |piece| read.extend_from_slice(piece)).unwrap());
    assert!(read.eq(&content(LEN)));
}

#[test]
fn one_change_a_second_to_an_object_fails_no_request() {
    let last_change = Mutex::new(None::<Duration>);
    let place = place(move |head, _| {
        let now = Clock::system().monotonic();
        let mut last = last_change.lock().unwrap();
        if head.starts_with("GET") || head.starts_with("HEAD") {
            return error(404, "NoSuchKey");
        }
        if last.is_some_and(|last| now < last + Duration::from_secs(1)) {
            return error(429, "SlowDown");
        }
        *last = Some(now);
        ok(if head.starts_with("POST") { DELETED } else { "" })
    });
    place.put("a", "1".into()).unwrap();
    place.put("a", "2".into()).unwrap();
    place.remove("a").unwrap();
    assert_eq!(place.put_new("a", "3".into()).unwrap(), Created::Now);
}

#[test]
fn a_denial_is_transient_once_the_request_has_worked_or_in_a_server() {
    let requests = AtomicUsize::new(0);
    let place = place(move |_, _| match requests.fetch_add(1, Ordering::Relaxed) {
        1 => ok(""),
        _ => error(400, "ExpiredToken"),
    });
    assert!(!place.put("a", "1".into()).unwrap_err().is_transient());
    place.put("a", "1".into()).unwrap();
    assert!(place.put("a", "1".into()).unwrap_err().is_transient());
    assert!(!place.remove("a").unwrap_err().is_transient());
    place.outage_retry.permit_all();
    assert!(place.remove("a").unwrap_err().is_transient());
}

#[test]
fn the_check_names_what_keeps_objects_from_being_deleted() {
    let check = |reply: fn(&str) -> Reply| {
        let place = place(move |head, body| match head.split_once(' ').unwrap().0 {
            "POST" => reply(str::from_utf8(body).unwrap()),
            _ => ok(""),
        });
        Store::of("s3://bucket/p", Arc::new(place)).check_deletion().unwrap_err().to_string()
    };
    let denied = check(|_| error(403, "AccessDenied"));
    assert!(denied.contains("s3:DeleteObject"), "{denied}");
    // Amazon S3 accepts the bulk request, and denies each key.
    let each_denied = check(|request| {
        let key = &request[request.find("<Key>").unwrap()..request.find("</Object>").unwrap()];
        ok(format!(
            "<DeleteResult><Error>{key}<Code>AccessDenied</Code><Message>no</Message></Error></DeleteResult>"
        ))
    });
    assert!(each_denied.contains("s3:DeleteObject"), "{each_denied}");
    let no_bulk = check(|_| error(405, "MethodNotAllowed"));
    assert!(no_bulk.contains("AWS_DISABLE_BULK_DELETE"), "{no_bulk}");
    let ignored = check(|_| ok(DELETED));
    assert!(ignored.contains("still has"), "{ignored}");
}

#[test]
fn the_check_of_deletion_leaves_nothing_behind() {
    let client = Arc::new(object_store::memory::InMemory::new());
    let store = Store::of_client("s3://bucket/p", client).unwrap();
    store.check_deletion().unwrap();
    assert!(store.place().folders("").unwrap().is_empty());
}
