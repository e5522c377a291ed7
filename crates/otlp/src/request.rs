//! `Request`: goes through the resources and scopes of a request, and collects the rows of their items within a bound.

use intake::{Error, Format, parts};
use prost::Message;
use prost::bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::answer::Rejected;
use crate::common::{Resource, Scope};
use crate::encoding::{Encoding, Field};
use crate::json;
use crate::object::{Object, close};
use crate::signal::Signal;

/// A larger item is rejected, and so is one with more values.
const ITEM_BYTES_MAX: usize = 4 << 20;
pub(crate) const VALUES_MAX: usize = 100_000;

/// A longer record would get no columns.
const ROW_BYTES_MAX: usize = 16 << 20;

/// The most memory that a decoded value takes, and that a byte takes as a number or as an escape.
pub(crate) const VALUE_BYTES: usize = 256;
pub(crate) const GROWTH: usize = 8;

/// The values of an item up to this size are not counted. At worst they take a few hundred kilobytes.
const SMALL_BYTES_MAX: usize = 2 << 10;

/// What a request has brought.
#[derive(Debug, Default)]
pub struct Rows {
    /// The rows, each on a line.
    pub lines: Vec<u8>,
    /// The items that have no row.
    pub rejected: Option<Rejected>,
}

/// Adds the rows of one log record, span or metric.
pub(crate) type Add = fn(&mut Request, Bytes) -> Result<(), Error>;

pub(crate) struct Request {
    pub(crate) encoding: Encoding,
    rows: Rows,
    bytes_max: usize,
    /// The entries that all rows of the present scope have: after their time, and at their end.
    pub(crate) early: Vec<u8>,
    pub(crate) late: Vec<u8>,
    /// Why the present resource, scope or metric cannot be read. Its items are rejected, and all others are not.
    pub(crate) broken: Option<String>,
}

/// What a resource and a scope have besides their messages.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Group {
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text", alias = "schema_url")]
    schema_url: Bytes,
}

impl Request {
    pub(crate) fn read(
        (signal, encoding): (Signal, Encoding),
        body: &Bytes,
        bytes_max: usize,
        add: Add,
    ) -> Result<Rows, Error> {
        let (rows, early, late) = Default::default();
        let mut request = Request { encoding, rows, bytes_max, early, late, broken: None };
        request.rows.lines.reserve(bytes_max.min(3 * body.len()));
        if encoding == Encoding::Protobuf {
            request.add_resources(signal, body, add)?;
        } else {
            // The file exporter writes a request on each line.
            let lines = Bytes::from(intake::lines(body, Format::Json.into(), bytes_max / 2)?.into_owned());
            request.bytes_max = bytes_max.saturating_sub(lines.len());
            for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                expect_signal(signal, line)?;
                request.add_resources(signal, &lines.slice_ref(line), add)?;
            }
        }
        match request.rows {
            Rows { lines, rejected: Some(rejected) } if lines.is_empty() => Err(Error::Broken(rejected.why)),
            rows => Ok(rows),
        }
    }

    fn add_resources(&mut self, signal: Signal, request: &Bytes, add: Add) -> Result<(), Error> {
        let ([resources, scopes, items], encoding) = (signal.fields(), self.encoding);
        encoding.each(request, &[resources], |_, of_resource| {
            self.broken = None;
            let (resource, group): (Resource, _) = self.head(&of_resource, &[Field(1, "resource")])?;
            self.early.clear();
            self.late.clear();
            resource.write_service(&mut Object(&mut self.early));
            resource.write(&mut Object(&mut self.late));
            Object(&mut self.late).text("resource_schema_url", &group.schema_url);
            drop(resource);
            let (shared, broken) = (self.late.len(), self.broken.take());
            encoding.each(&of_resource, &[scopes, signal.old_scopes()], |_, of_scope| {
                self.broken.clone_from(&broken);
                let (scope, group): (Scope, _) =
                    self.head(&of_scope, &[Field(1, "scope"), Field(1, "instrumentationLibrary")])?;
                self.late.truncate(shared);
                scope.write(&mut Object(&mut self.late));
                Object(&mut self.late).text("scope_schema_url", &group.schema_url);
                drop(scope);
                encoding.each(&of_scope, &[items], |_, item| add(self, item))
            })
        })
    }

    /// Reads what describes a resource or a scope.
    fn head<T: Message + Default + DeserializeOwned>(
        &mut self,
        message: &Bytes,
        fields: &[Field],
    ) -> Result<(T, Group), Error> {
        let (mut head, encoding, what) =
            (T::default(), self.encoding, fields.first().map_or("", |field| field.1));
        encoding.each(message, fields, |_, bytes| {
            let decoded = self.decode(bytes)?;
            head = self.or_broken(decoded, what);
            Ok(())
        })?;
        let group: Group = self.or_broken(encoding.decode(message.clone()), what);
        self.expect_room(GROWTH * group.schema_url.len()).map(|()| (head, group))
    }

    /// Returns a message that several items share. If it cannot be read, they will be rejected.
    pub(crate) fn or_broken<T: Default>(&mut self, decoded: Result<T, String>, what: &str) -> T {
        decoded.unwrap_or_else(|why| {
            self.broken.get_or_insert_with(|| {
                format!("its {what} cannot be read: {}", why.split_at(why.floor_char_boundary(300)).0)
            });
            T::default()
        })
    }

    /// Decodes an item, or says why it is rejected. Fails if the memory does not suffice for it.
    pub(crate) fn decode<T: Message + Default + DeserializeOwned>(
        &self,
        item: Bytes,
    ) -> Result<Result<T, String>, Error> {
        if item.len() > SMALL_BYTES_MAX {
            let values = self.encoding.count(&item, VALUES_MAX);
            if item.len() > ITEM_BYTES_MAX || values > VALUES_MAX {
                return Ok(Err(format!(
                    "it has more than {} MiB, or more than {VALUES_MAX} values",
                    ITEM_BYTES_MAX >> 20
                )));
            }
            self.expect_room(GROWTH * item.len() + VALUE_BYTES * values)?;
        }
        Ok(self.encoding.decode(item))
    }

    /// Adds a row with a time and the entries that a function writes, or else counts its item as rejected.
    pub(crate) fn add<T>(
        &mut self,
        item: Result<T, String>,
        time: fn(&T) -> u64,
        write: fn(&T, &mut Object<'_>),
    ) -> Result<(), Error> {
        let item = match self.broken.clone().map_or(item, Err) {
            Ok(item) => item,
            Err(why) => {
                self.reject(&why);
                return Ok(());
            }
        };
        self.expect_room(self.early.len() + self.late.len())?;
        let (start, lines) = (self.rows.lines.len(), &mut self.rows.lines);
        lines.push(b'{');
        Object(lines).own_time(time(&item));
        lines.extend_from_slice(&self.early);
        write(&item, &mut Object(lines));
        lines.extend_from_slice(&self.late);
        close(lines, b'}');
        lines.push(b'\n');
        if lines.len() - start > ROW_BYTES_MAX {
            // The memory counts all the same, or each further item would cost the time of such a row.
            self.bytes_max = self.bytes_max.saturating_sub(lines.len() - start);
            lines.truncate(start);
            self.reject(&format!("its row has more than {} MiB", ROW_BYTES_MAX >> 20));
        }
        self.expect_room(0)
    }

    fn reject(&mut self, why: &str) {
        let why = || format!("an item was rejected: {}", why.split_at(why.floor_char_boundary(300)).0);
        self.rows.rejected.get_or_insert_with(|| Rejected { count: 0, why: why() }).count += 1;
    }

    pub(crate) fn expect_room(&self, bytes: usize) -> Result<(), Error> {
        if self.rows.lines.len() + self.early.len() + self.late.len() + bytes > self.bytes_max {
            return Err(Error::TooLarge("the rows of the request are too large, because each repeats its resource: send smaller batches".to_owned()));
        }
        Ok(())
    }
}

/// Unknown keys are passed over, as the protocol asks. But JSON that has only such keys was not meant for this path.
fn expect_signal(signal: Signal, request: &[u8]) -> Result<(), Error> {
    let has = |signal: &Signal| parts::entries(request).any(|entry| signal.fields()[0].is(&entry));
    if has(&signal) || parts::entries(request).next().is_none() {
        return Ok(());
    }
    let place =
        Signal::ALL.iter().find(|other| has(other)).map_or("/v1/streams/NAME/records", |other| other.path());
    Err(Error::Broken(format!(
        "the JSON has no key {}, which OTLP has here: it may be meant for {place}",
        signal.fields()[0].1
    )))
}
