//! `Call`: what a request asks for, by its path and its parameters. Pure.

use std::fmt::Display;
use std::ops::{Range, RangeInclusive};
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use data_manager::data_chunk::{ChunkId, hex_id, parse_hex_id};
use data_manager::dataset::Dataset;
use data_manager::suggestion::nearest;
use host::Clock;
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;
use quantity::{parse_age, parse_bytes, parse_duration};
use url::form_urlencoded;

use crate::args::log::{Durability, TrimArguments, TruncateArguments};
use crate::block_range::{parse_block, parse_block_range};
use crate::commands::serve::api::headers::{
    IDEMPOTENCY_KEY, LAST_EVENT_ID, accepts, expect_none, expect_plain_body, expect_unconditional, parsed,
    single,
};
use crate::commands::serve::api::log::{AppendRequest, Form, RecordRef};
use crate::commands::serve::api::log_stream::{ReadRequest, Start};
use crate::commands::serve::api::paths::{PATHS, Route, SWITCHES};
use crate::commands::serve::api::reply::{EVENTS, Problem};
use crate::keep::Keep;
use crate::protocol::FRAMES;
use crate::timestamp::parse_moment;

/// The default number of records in an answer that does not follow the log.
const RECORDS: u64 = 1000;

/// How long a lease lasts by default.
const LIFETIME: Duration = Duration::from_mins(10);

/// A request for one of the [`PATHS`], with parameters that this path takes.
#[derive(Debug)]
pub(super) struct Call {
    route: &'static Route,
    /// The rest of a path that ends with a name.
    pub(super) name: String,
    parameters: Vec<(String, String)>,
}

/// Reads a value from the text of a parameter.
type Read<T, E> = fn(&str) -> Result<T, E>;

/// The position of a chunk in the list: dataset, first block, the block after the last, id.
pub(super) type Place = (ChunkId, u64, u64, ChunkId);

impl Call {
    pub(super) fn read(method: &Method, path: &str, query: &str) -> Result<Call, Problem> {
        let there: Vec<&Route> = PATHS.iter().filter(|known| known.name_in(path).is_some()).collect();
        if there.is_empty() {
            let mut known: Vec<&str> = PATHS.iter().map(|known| known.path).collect();
            known.dedup();
            return Err(Problem::new("not_found", format!("there is no {path}, but {}", known.join(" "))));
        }
        let asked = if method == Method::HEAD { "GET" } else { method.as_str() };
        let Some(route) = there.iter().find(|known| known.method == asked) else {
            let methods = there.iter().map(|known| known.method).collect::<Vec<_>>().join(" and ");
            return Err(Problem::no_method(&methods, format!("{path} takes {methods}, and not {method}")));
        };
        let known = [route.needed, route.optional].concat();
        // Invalid bytes would be replaced below, and the value would be another one.
        decoded(query)?;
        // This is what `force=$FORCE` becomes if the variable is not set, and records would be lost by it.
        if query.split('&').any(|pair| pair == "force=") {
            return Err(Problem::invalid("force has an empty value: it is true or false"));
        }
        let parameters: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        if let Some((name, _)) = parameters.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            let meant = nearest(name, &known).map(|meant| format!(": did you mean {meant}?"));
            let detail = format!("there is no parameter {name:?} here{}", meant.unwrap_or_default());
            return Err(Problem::invalid(detail));
        }
        let call = Call { route, name: decoded(route.name_in(path).unwrap_or_default())?, parameters };
        for name in known.iter().filter(|name| SWITCHES.contains(name)) {
            call.is_on(name)?;
        }
        Ok(call)
    }

    /// Fails if a header asks for something that this path does not do.
    pub(super) fn expect_usable(&self, headers: &HeaderMap) -> Result<(), Problem> {
        if self.takes_body() {
            expect_plain_body(headers)?;
        }
        match self.route() {
            ("GET", _) => return Ok(()),
            // Only appends remember keys. `PUT` and `DELETE` need none, because they may be repeated anyway.
            ("POST", path) if path != "/v1/log/records" => expect_none(headers, IDEMPOTENCY_KEY)?,
            _ => {}
        }
        expect_unconditional(headers)
    }

    pub(super) fn takes_body(&self) -> bool {
        self.route.body().is_some()
    }

    /// Returns the method and the path, as they are in [`PATHS`].
    pub(super) fn route(&self) -> (&'static str, &'static str) {
        (self.route.method, self.route.path)
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.parameters.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the value of a parameter that may be given once.
    pub(super) fn one(&self, name: &str) -> Result<Option<&str>, Problem> {
        let mut values = self.values(name);
        match (values.next(), values.next()) {
            (value, None) => Ok(value),
            _ => Err(Problem::invalid(format!("{name} is given twice"))),
        }
    }

    /// Returns whether one of the [`SWITCHES`] is on. Its name alone turns it on.
    pub(super) fn is_on(&self, name: &str) -> Result<bool, Problem> {
        debug_assert!(SWITCHES.contains(&name), "{name} is not described as a switch");
        let Some(text) = self.one(name)? else { return Ok(false) };
        match text.to_ascii_lowercase().as_str() {
            "" | "true" | "yes" | "on" | "1" => Ok(true),
            "false" | "no" | "off" | "0" => Ok(false),
            _ => Err(Problem::invalid(format!("{text:?}: {name} is true or false"))),
        }
    }

    /// Parses the value of a parameter that may be given once.
    pub(super) fn optional<T, E: Display>(&self, name: &str, read: Read<T, E>) -> Result<Option<T>, Problem> {
        self.one(name)?.map(|text| parse(text, read)).transpose()
    }

    /// Parses the value of a parameter that has to be given.
    pub(super) fn needed<T, E: Display>(&self, name: &str, read: Read<T, E>) -> Result<T, Problem> {
        self.optional(name, read)?.ok_or_else(|| is_missing(name))
    }

    /// Parses all values of a parameter.
    pub(super) fn all<T, E: Display>(&self, name: &str, read: Read<T, E>) -> Result<Vec<T>, Problem> {
        self.values(name).map(|text| parse(text, read)).collect()
    }

    /// Parses a number, and checks that it is within the bounds.
    pub(super) fn number<T: FromStr + PartialOrd + Display>(
        &self,
        name: &str,
        bounds: RangeInclusive<T>,
    ) -> Result<Option<T>, Problem> {
        let Some(text) = self.one(name)? else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|number| bounds.contains(number));
        let (first, last) = (bounds.start(), bounds.end());
        let wrong = || Problem::invalid(format!("{text:?}: {name} is a number from {first} to {last}"));
        number.map(Some).ok_or_else(wrong)
    }

    pub(super) fn dataset(&self) -> Result<Dataset, Problem> {
        self.needed("dataset", Dataset::parse)
    }

    pub(super) fn block(&self) -> Result<u64, Problem> {
        self.needed("block", parse_block)
    }

    pub(super) fn blocks(&self) -> Result<Option<Range<u64>>, Problem> {
        self.optional("blocks", parse_block_range)
    }

    pub(super) fn lifetime(&self) -> Result<Duration, Problem> {
        Ok(self.optional("for", parse_duration)?.unwrap_or(LIFETIME))
    }

    pub(super) fn trimming(&self) -> Result<TrimArguments, Problem> {
        let arguments = TrimArguments {
            before: self.number("before", 0..=u64::MAX)?,
            older_than: self.optional("older-than", parse_age)?,
            keep_records: self.number("keep-records", 0..=u64::MAX)?,
            keep_bytes: self.optional("keep-bytes", parse_bytes)?,
            seen_by_all: self.is_on("seen-by-all")?,
            force: self.is_on("force")?,
            dry_run: self.is_on("dry-run")?,
        };
        if !arguments.is_bounded() && !arguments.seen_by_all {
            let bounds = "before, older-than, keep-records, keep-bytes, seen-by-all";
            return Err(Problem::invalid(format!("say what is to stay, by one of {bounds}")));
        }
        if arguments.seen_by_all && arguments.force {
            return Err(contradict("seen-by-all", "force"));
        }
        Ok(arguments)
    }

    pub(super) fn truncating(&self) -> Result<TruncateArguments, Problem> {
        let after = self.number("last", 0..=u64::MAX)?.ok_or_else(|| is_missing("last"))?;
        Ok(TruncateArguments { after, force: self.is_on("force")? })
    }

    pub(super) fn keeping(&self) -> Result<Vec<Keep>, Problem> {
        let keep = self.all("keep", Keep::parse)?;
        match (keep.iter().any(Keep::is_all), keep.iter().find(|keep| !keep.is_all())) {
            (false, None) => Err(is_missing("keep")),
            (true, Some(bound)) => Err(contradict("keep=all", &format!("keep={bound}"))),
            _ => Ok(keep),
        }
    }

    pub(super) fn reading(&self, headers: &HeaderMap) -> Result<ReadRequest, Problem> {
        let follows = self.is_on("follow")?;
        let records_max = self.number("limit", 0..=u64::MAX)?;
        let (from, start) = (self.optional("from", parse_record_ref)?, self.optional("start", parse_start)?);
        if from.is_some() && start.is_some() {
            return Err(contradict("from", "start"));
        }
        Ok(ReadRequest {
            from,
            after: parsed(headers, LAST_EVENT_ID, parse_record_ref)?,
            consumer: self.one("consumer")?.map(str::to_owned),
            start: start.unwrap_or(Start::First),
            types: self.all("type", str::parse)?,
            records_max: records_max.unwrap_or(if follows { u64::MAX } else { RECORDS }),
            follows,
            as_events: accepts(headers, EVENTS),
        })
    }

    /// Returns the append without its records, which are in the body of the request.
    pub(super) fn appending(&self, headers: &HeaderMap) -> Result<AppendRequest, Problem> {
        Ok(AppendRequest {
            type_no: self.number("type", 0..=u32::MAX)?.unwrap_or_default(),
            level: self.optional("durability", value_of::<Durability>)?.unwrap_or_default().into(),
            behind: self.optional("behind", parse_record_ref)?,
            form: form_of(headers)?,
            key: single(headers, IDEMPOTENCY_KEY)?.map(str::to_owned),
            body: Bytes::new(),
        })
    }
}

pub(super) fn parse<T, E: Display>(text: &str, read: Read<T, E>) -> Result<T, Problem> {
    read(text).map_err(|problem| Problem::invalid(format!("{text:?}: {problem}")))
}

fn decoded(text: &str) -> Result<String, Problem> {
    let text = percent_decode_str(text).decode_utf8();
    Ok(text.map_err(|_| Problem::invalid("the address is not UTF-8"))?.into_owned())
}

fn is_missing(parameter: &str) -> Problem {
    Problem::invalid(format!("the parameter {parameter} is missing"))
}

fn contradict(one: &str, other: &str) -> Problem {
    Problem::invalid(format!("{one} and {other} contradict each other: give only one of them"))
}

/// Parses one of the words that a command line takes for this type.
pub(super) fn value_of<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, true)
}

/// Returns how the body is divided into records, by its media type. Several names for JSON lines are in use.
fn form_of(headers: &HeaderMap) -> Result<Form, Problem> {
    // Clients empty this header to keep their library from choosing a type.
    if headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty) {
        return Ok(Form::Whole);
    }
    let given = single(headers, CONTENT_TYPE.as_str())?.unwrap_or_default().to_ascii_lowercase();
    let (kind, parameters) = given.split_once(';').unwrap_or((&given, ""));
    let name = kind.trim().strip_prefix("application/").map(|name| name.strip_prefix("x-").unwrap_or(name));
    match name {
        Some("ndjson" | "jsonl" | "jsonlines" | "json-lines") => {
            // A line feed has several bytes in these encodings, so records would be cut within a character.
            if ["utf-16", "utf-32"].iter().any(|wide| parameters.contains(wide)) {
                return Err(Problem::new("unsupported", format!("{given:?}: send lines in UTF-8")));
            }
            Ok(Form::Lines)
        }
        _ if kind.trim() == FRAMES => Ok(Form::Frames),
        _ => Ok(Form::Whole),
    }
}

/// Parses a reference to a record: an id, or a place as in a record's `at`.
pub(super) fn parse_record_ref(text: &str) -> Result<RecordRef, String> {
    if let Ok(place) = text.trim().parse() {
        return Ok(RecordRef::Place(place));
    }
    let id = text.trim().parse().map(RecordRef::Id);
    id.map_err(|_| "it is no id of a record, and not what `at` says of one".to_owned())
}

fn parse_start(text: &str) -> Result<Start, String> {
    match text {
        "first" => Ok(Start::First),
        "end" => Ok(Start::End),
        time => parse_moment(time).map(|moment| Start::Time(moment.at(Clock::system().wall()))),
    }
}

pub(super) fn show_place((dataset, start, end, id): &Place) -> String {
    format!("{}.{start}.{end}.{}", hex_id(dataset), hex_id(id))
}

pub(super) fn parse_place(text: &str) -> Result<Place, String> {
    let place = || {
        let [dataset, start, end, id] = text.split('.').collect::<Vec<_>>().try_into().ok()?;
        Some((parse_hex_id(dataset)?, start.parse().ok()?, end.parse().ok()?, parse_hex_id(id)?))
    };
    place().ok_or_else(|| "it is not the `next` of a page".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::StateName;
    use crate::id_prefix::IdPrefix;

    type Parameter = fn(&Call) -> Result<(), Problem>;

    fn get(path: &str) -> Result<Call, Problem> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        Call::read(&Method::GET, path, query)
    }

    #[test]
    fn a_path_and_its_parameters_are_a_call() {
        assert_eq!(get("/livez").unwrap().route(), ("GET", "/livez"));
        assert_eq!(get("/readyz?verbose").unwrap().is_on("verbose"), Ok(true));
        let find = get("/v1/find?dataset=blocks+of+%C3%BC&block=7").unwrap();
        assert_eq!((find.dataset(), find.block()), (Ok(Dataset::parse("blocks of ü").unwrap()), Ok(7)));
        let place = ([1; 32], 5, 9, [2; 32]);
        let path = format!("/v1/chunks?state=failed&state=AWAY&limit=7&after={}", show_place(&place));
        let page = get(&path).unwrap();
        assert_eq!(page.all("state", value_of), Ok(vec![StateName::Failed, StateName::Away]));
        assert_eq!(page.optional("after", parse_place), Ok(Some(place)));
        assert_eq!(page.number("limit", 1..=10), Ok(Some(7)));
        assert_eq!(get("/v1/chunks/0xabcd").unwrap().name, "0xabcd");
        let renewal = Call::read(&Method::PUT, "/v1/leases/mine", "for=1h").unwrap();
        assert_eq!((renewal.name.as_str(), renewal.lifetime()), ("mine", Ok(Duration::from_hours(1))));
        let lease = Call::read(&Method::POST, "/v1/leases", "dataset=blocks&blocks=0..=9&owner=me").unwrap();
        assert_eq!((lease.blocks(), lease.one("owner")), (Ok(Some(0..10)), Ok(Some("me"))));
        assert_eq!(lease.lifetime(), Ok(LIFETIME));
    }

    #[test]
    fn what_cannot_be_read_is_refused_with_its_reason() {
        let block = |call: &Call| call.block().map(drop);
        let limit = |call: &Call| call.number("limit", 1..=10_000).map(drop);
        let state = |call: &Call| call.all("state", value_of::<StateName>).map(drop);
        let after = |call: &Call| call.optional("after", parse_place).map(drop);
        let id = |call: &Call| parse(&call.name, IdPrefix::parse).map(drop);
        let refused: [(&str, Parameter); 8] = [
            ("/v1/find?dataset=a", block),
            ("/v1/find?dataset=a&block=-1", block),
            ("/v1/find?dataset=a&block=1&block=2", block),
            ("/v1/chunks?limit=0", limit),
            ("/v1/chunks?limit=1000000", limit),
            ("/v1/chunks?state=gone", state),
            ("/v1/chunks?after=x", after),
            ("/v1/chunks/xyz", id),
        ];
        for (path, parameter) in refused {
            assert_eq!(parameter(&get(path).unwrap()).unwrap_err().code, "invalid", "{path}");
        }
        assert_eq!(get("/v1/status?verbose").unwrap_err().code, "invalid");
        assert_eq!(get("/v2/status").unwrap_err().code, "not_found");
        let refused = Call::read(&Method::DELETE, "/v1/chunks/abcd", "").unwrap_err();
        assert_eq!((refused.status, refused.code), (405, "no_method"));
        let misspelt = format!("{:?}", get("/v1/chunks?datset=a"));
        assert!(misspelt.contains("did you mean dataset?"), "{misspelt}");
    }
}
