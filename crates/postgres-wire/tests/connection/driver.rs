//! A driver with a fake engine, which checks the invariants of each exchange. The fuzzer uses it too.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use postgres_wire::{CancelKey, Connection, ConnectionOptions, Request, ResultId, Tls};
use query_wire::{PostgresAction, PostgresRequest, Protocol, Query, QueryError, QueryErrorKind, ValueFormat};

pub(crate) const KEY: CancelKey = CancelKey { process_id: 7, secret: 9 };
pub(crate) const PASSWORD: &str = "secret";

/// Above the sum of a connection's limits.
const HELD_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) connection: Connection,
    /// The size of the pieces in which results are delivered.
    pub(crate) piece_bytes: usize,
    /// The type of the column of each result.
    pub(crate) column_type: u32,
    /// Each request other than `Read`, `Write`, `Fetch` and `Yield`. A result that is dropped before its end shows as `Abandon`.
    pub(crate) log: Vec<&'static str>,
    pub(crate) queries: Vec<(Query, Option<Duration>)>,
    pub(crate) yields: usize,
    pub(crate) is_closed: bool,
    /// From the last `Read`.
    pub(crate) needed_bytes: usize,
    pub(crate) results: BTreeMap<ResultId, FakeResult>,
    options: ConnectionOptions,
    is_admitted: bool,
    active: Option<ResultId>,
}

#[derive(Debug)]
pub(crate) struct FakeResult {
    /// Whether its query has the word `held`, which marks that of a cursor `WITH HOLD`.
    pub(crate) is_held: bool,
    bytes: Bytes,
    /// `None` once it has been delivered.
    end: Option<Result<(), QueryError>>,
}

impl Driver {
    pub(crate) fn new(tls: Tls, needs_password: bool) -> Driver {
        let options = ConnectionOptions { tls, needs_password, key: KEY };
        Driver {
            connection: Connection::new(options),
            piece_bytes: usize::MAX,
            column_type: 23,
            log: Vec::new(),
            queries: Vec::new(),
            yields: 0,
            is_closed: false,
            needed_bytes: 0,
            results: BTreeMap::new(),
            options,
            is_admitted: false,
            active: None,
        }
    }

    pub(crate) fn logged_in() -> Driver {
        let mut driver = Driver::new(Tls::Unavailable, false);
        driver.send(&startup(0, &["user", "anyone"]));
        assert!(driver.connection.is_authenticated());
        driver.log.clear();
        driver
    }

    /// Passes bytes to the connection, and returns the summary of each message that it sends until it needs more.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Vec<String> {
        self.connection.receive(bytes);
        let mut responses = Vec::new();
        while !self.is_closed {
            assert!(self.connection.held_bytes() < HELD_BYTES_MAX);
            match self.connection.poll() {
                Request::Read { message_bytes } => {
                    assert!(message_bytes <= if self.is_admitted { 1 << 20 } else { 10_000 });
                    assert_eq!(self.active, None, "an idle connection holds an engine");
                    self.needed_bytes = message_bytes;
                    break;
                }
                Request::Write(bytes) if bytes.starts_with(b"HTTP/1.1 400 ") => {
                    responses.push("HTTP(400)".to_owned());
                }
                Request::Write(bytes) => responses.extend(summarize_all(&bytes, self.is_admitted)),
                Request::Fetch(id) => self.fetch(id),
                Request::Yield => self.yields += 1,
                other => {
                    let entry = self.serve(other);
                    self.log.push(entry);
                }
            }
        }
        responses
    }

    fn serve(&mut self, request: Request) -> &'static str {
        match request {
            Request::AcceptTls => {
                assert_eq!(std::mem::replace(&mut self.options.tls, Tls::Established), Tls::Required);
                "AcceptTls"
            }
            Request::Authenticate { password } => {
                assert!(!self.is_admitted && self.options.tls != Tls::Required);
                assert_eq!(password.is_some(), self.options.needs_password);
                self.is_admitted = password.is_none_or(|password| password == PASSWORD);
                self.connection.authenticate(if self.is_admitted { Ok(()) } else { Err(error("28P01")) });
                "Authenticate"
            }
            Request::Cancel(KEY) => "Cancel",
            Request::Cancel(_) => "CancelOther",
            Request::Start { result, query, timeout } => {
                assert!(self.is_admitted, "a query before authentication");
                assert_eq!(self.active.replace(result), None);
                assert!(self.results.insert(result, run_query(&query, self.column_type)).is_none());
                let is_execute = matches!(context(&query).action, PostgresAction::Execute { .. });
                self.queries.push((query, timeout));
                if is_execute { "Execute" } else { "Describe" }
            }
            Request::Suspend(result) => {
                assert_eq!(self.active.take(), Some(result));
                "Suspend"
            }
            Request::Resume { result, .. } => {
                assert!(self.results.contains_key(&result));
                assert_eq!(self.active.replace(result), None);
                "Resume"
            }
            Request::Drop(result) => {
                self.active.take_if(|active| *active == result);
                let dropped = self.results.remove(&result).expect("a result is dropped once");
                if dropped.end.is_some() { "Abandon" } else { "Drop" }
            }
            _ => {
                self.is_closed = true;
                "Close"
            }
        }
    }

    fn fetch(&mut self, id: ResultId) {
        assert_eq!(self.active, Some(id));
        let result = self.results.get_mut(&id).expect("the result is open");
        let piece = if result.bytes.is_empty() {
            result.end.take().expect("nothing is fetched after the end").map(|()| None)
        } else {
            Ok(Some(result.bytes.split_to(self.piece_bytes.min(result.bytes.len()))))
        };
        self.connection.deliver(piece);
    }
}

pub(crate) fn context(query: &Query) -> &PostgresRequest {
    match &query.protocol {
        Protocol::Postgres(request) => request,
        Protocol::Http { .. } => unreachable!("the connection starts no HTTP query"),
    }
}

pub(crate) fn error(code: &str) -> QueryError {
    QueryError::new(QueryErrorKind::Query, "it\0failed").sql_state(code)
}

/// The fake engine. A result has one column `n`, with the numbers from 1 to the end of a `generate_series`, or else 1.
/// The words `nope`, `1/0`, `torn` and `garbled` make it fail in various ways.
fn run_query(query: &Query, column_type: u32) -> FakeResult {
    let sql = &query.sql;
    let request = context(query);
    let is_held = sql.contains("held");
    let failed = |error| FakeResult { is_held, bytes: Bytes::new(), end: Some(Err(error)) };
    if let Some((before, _)) = sql.split_once("nope") {
        let column = before.chars().rev().take_while(|character| *character != '\n').count() + 1;
        let place = Some((before.split('\n').count() as u64, column as u64));
        return failed(QueryError { place, ..error("42703") });
    }
    let is_copy = sql.starts_with("COPY");
    let columns = |is_binary: bool| {
        let size_and_modifier = [0, 4, 255, 255, 255, 255];
        let name_and_origin = b"\0\x01n\0\0\0\0\0\0\0";
        let format = [0, u8::from(is_binary)];
        message(b'T', &[name_and_origin, &column_type.to_be_bytes(), &size_and_modifier, &format])
    };
    let PostgresAction::Execute { result_formats, .. } = &request.action else {
        let types: &[u8] = if sql.contains("$1") { b"\0\x01\0\0\0\x17" } else { b"\0\0" };
        let shape = if is_copy { message(b'n', &[]) } else { columns(false) };
        return FakeResult {
            is_held,
            bytes: [message(b't', &[types]), shape].concat().into(),
            end: Some(Ok(())),
        };
    };
    if sql.contains("1/0") {
        return failed(error("22012"));
    }
    let last = sql.split_once("generate_series(1,").and_then(|(_, rest)| rest.split_once(')'));
    let count: u8 = last.and_then(|(last, _)| last.parse().ok()).unwrap_or(1);
    let is_binary = result_formats.first() == Some(&ValueFormat::Binary);
    let mut bytes = if is_copy { message(b'H', &[b"\0\0\x01\0\0"]) } else { columns(is_binary) };
    for number in 1..=count {
        let text = number.to_string();
        bytes.extend(if is_copy {
            message(b'd', &[text.as_bytes(), b"\n"])
        } else {
            message(b'D', &[b"\0\x01", &length(text.len()), text.as_bytes()])
        });
    }
    if sql.contains("torn") {
        bytes.pop();
        return FakeResult { is_held, bytes: bytes.into(), end: Some(Err(error("53200"))) };
    }
    if is_copy || sql.contains("garbled") {
        bytes.extend(message(b'c', &[]));
    }
    let tag = format!("{} {count}\0", if is_copy { "COPY" } else { "SELECT" });
    bytes.extend(message(b'C', &[tag.as_bytes()]));
    FakeResult { is_held, bytes: bytes.into(), end: Some(Ok(())) }
}

pub(crate) fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).expect("it is small").to_be_bytes()
}

pub(crate) fn message(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&[tag][..], &length(body.len() + 4), &body].concat()
}

/// Encodes a packet without a type byte.
pub(crate) fn packet(code: u32, body: &[u8]) -> Vec<u8> {
    [&length(body.len() + 8)[..], &code.to_be_bytes(), body].concat()
}

pub(crate) fn startup(minor_version: u32, names_and_values: &[&str]) -> Vec<u8> {
    packet((3 << 16) + minor_version, format!("{}\0\0", names_and_values.join("\0")).as_bytes())
}

/// Encodes a message in the notation of `transcripts.txt`.
pub(crate) fn encode(line: &str) -> Vec<u8> {
    let string = |text: &str| format!("{}\0", if text == "-" { "" } else { text }).into_bytes();
    let (kind, rest) = line.split_once(' ').unwrap_or((line, ""));
    let (name, arguments) = rest.split_once(' ').unwrap_or((rest, ""));
    match kind.as_bytes() {
        b"Q" => message(b'Q', &[&string(&rest.replace('¶', "\n"))]),
        b"P" => message(b'P', &[&string(name), &string(arguments), b"\0\0"]),
        b"B" => {
            let mut words = arguments.split(' ');
            let statement = string(words.next().unwrap_or_default());
            let values: Vec<Vec<u8>> =
                words.map(|word| [&length(word.len())[..], word.as_bytes()].concat()).collect();
            // The upper half of the count is the number of parameter formats.
            message(b'B', &[&string(name), &statement, &length(values.len()), &values.concat(), b"\0\0"])
        }
        b"E" => message(b'E', &[&string(name), &length(arguments.parse().unwrap_or(0))]),
        &[b'X', tag] => {
            let bytes = rest.split(' ').filter_map(|digits| u8::from_str_radix(digits, 16).ok());
            message(tag, &[&bytes.collect::<Vec<u8>>()])
        }
        &[tag, target] => message(tag, &[&[target], &string(name)]),
        &[tag] => message(tag, &[]),
        _ => unreachable!("unknown message: {line}"),
    }
}

/// Panics unless the bytes are whole, well-formed messages.
fn summarize_all(mut bytes: &[u8], is_admitted: bool) -> Vec<String> {
    if let [response @ (b'S' | b'N')] = bytes {
        assert!(!is_admitted);
        return vec![char::from(*response).to_string()];
    }
    assert!(!bytes.is_empty());
    let mut summaries = Vec::new();
    while let Some(&tag) = bytes.split_off_first() {
        let body_bytes = number(&mut bytes, 4) - 4;
        let mut body = take(&mut bytes, body_bytes);
        let details = read_details(tag, &mut body).join(",");
        assert!(body.is_empty(), "trailing bytes in a message of type {tag}");
        assert!(is_admitted || b"ERv".contains(&tag));
        let tag = char::from(tag);
        summaries.push(if details.is_empty() { tag.to_string() } else { format!("{tag}({details})") });
    }
    summaries
}

fn read_details(tag: u8, body: &mut &[u8]) -> Vec<String> {
    let mut details = Vec::new();
    match tag {
        b'1' | b'2' | b'3' | b'n' | b's' | b'I' | b'c' => {}
        b'C' => details.push(string(body)),
        b'S' => details.push(format!("{}={}", string(body), string(body))),
        b'Z' => details.push(text(take(body, 1))),
        b'R' => details.push(number(body, 4).to_string()),
        b'K' => details.extend([number(body, 4).to_string(), number(body, 4).to_string()]),
        b'H' | b'd' => *body = &[],
        b'v' => {
            details.push(number(body, 4).to_string());
            details.extend((0..number(body, 4)).map(|_| string(body)));
        }
        b't' => details.extend((0..number(body, 2)).map(|_| number(body, 4).to_string())),
        b'D' => details.extend((0..number(body, 2)).map(|_| {
            let value_bytes = number(body, 4);
            text(take(body, value_bytes))
        })),
        b'T' => details.extend((0..number(body, 2)).map(|_| {
            let name = string(body);
            let _origin = take(body, 6);
            let type_oid = number(body, 4);
            let _size_and_modifier = take(body, 6);
            let format = number(body, 2);
            format!("{name}:{type_oid}{}", if format == 1 { ":binary" } else { "" })
        })),
        b'E' | b'N' => {
            while let field @ [1..=u8::MAX] = take(body, 1) {
                let value = string(body);
                assert!(field.iter().all(|code| b"SVCMHPR".contains(code)));
                if matches!((field, value.as_str()), (b"C" | b"P" | b"R", _) | (b"S", "FATAL")) {
                    details.push(value);
                }
            }
        }
        _ => unreachable!("unknown message type {tag}"),
    }
    details
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> &'a [u8] {
    bytes.split_off(..count).expect("the message is whole")
}

fn number(bytes: &mut &[u8], size: usize) -> usize {
    take(bytes, size).iter().fold(0, |number, byte| number * 256 + usize::from(*byte))
}

fn string(bytes: &mut &[u8]) -> String {
    let end = bytes.iter().position(|byte| *byte == 0).expect("the string is terminated");
    let string = text(take(bytes, end));
    take(bytes, 1);
    string
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("the string is UTF-8")
}
