//! Writes a Protobuf value as JSON. `docs/decisions.md` says why the library's decoder is not used.
//!
//! Fields may come in any order and several times, so each message is first split into entries, which are then sorted.

use std::ops::Range;

use chrono::NaiveDate;
use prost::encoding::WireType;
use prost_reflect::Kind;

use crate::frame::{Framed, Role};
use crate::input::{DEPTH_MAX, DecodeError, Decoded, Input, TOO_DEEP, unzigzag};
use crate::output::{Output, Unit, Zone, is_shown, type_member};
use crate::protobuf::Protobuf;
use crate::protobuf::plan::{Field, Label, Meaning, Message, Plan};

const NO_MESSAGE: DecodeError = DecodeError::Invalid("its schema has no message with its indexes");
const MALFORMED: DecodeError = DecodeError::Invalid("it has an invalid field tag");

/// Sorts the fields that the schema lacks, or has with another wire type, after all others.
const UNKNOWN: u32 = 1 << 31;

/// Marks a member of a oneof that a later member has replaced.
const REPLACED: u32 = 0;

/// The entries may take about three times the memory that the JSON may.
const JSON_BYTES_PER_ENTRY: usize = 8;

/// One occurrence of a field.
#[derive(Clone, Copy)]
struct Entry<'a> {
    number: u32,
    wire: Wire<'a>,
}

#[derive(Clone, Copy)]
enum Wire<'a> {
    Bits(u64),
    Bytes(&'a [u8]),
}

struct Decoder<'d, 'o> {
    plan: &'d Plan,
    /// The entries of the messages that are being written, outermost first. Ranges of these are passed around.
    entries: Vec<Entry<'d>>,
    entries_max: usize,
    out: &'d mut Output<'o>,
}

impl Protobuf {
    /// Returns the index of the value's message.
    pub(crate) fn decode(&self, framed: Framed<'_>, out: &mut Output<'_>) -> Decoded<usize> {
        let mut payload = Input(framed.payload);
        let index = match framed.header_rest {
            Some([]) => self.select_message(&mut Input(&[0]))?,
            Some(indexes) => self.select_message(&mut Input(indexes))?,
            None => self.select_message(&mut payload)?,
        };
        let mut entries = Vec::with_capacity(64);
        entries.push(Entry { number: REPLACED, wire: Wire::Bytes(payload.0) });
        let entries_max = out.bytes_left().unwrap_or(0) / JSON_BYTES_PER_ENTRY;
        let mut decoder = Decoder { plan: &self.plan, entries, entries_max, out };
        let message = self.plan.messages.get(index).ok_or(NO_MESSAGE)?;
        let entries = decoder.split(message, 0..1)?;
        decoder.out.raw(b"{");
        // The JSON of a key must stay the same when its file gets another message.
        if decoder.out.role == Role::Value && self.plan.main != Some(index) {
            decoder.out.raw(&type_member(&message.name));
        }
        decoder.members(message, entries, 1)?;
        Ok(index)
    }

    /// Reads the path of indexes that selects a message. An empty path means the first one.
    fn select_message(&self, input: &mut Input<'_>) -> Decoded<usize> {
        let depth = u64::try_from(input.zigzag()?).map_err(|_| NO_MESSAGE)?;
        let mut next_index = || usize::try_from(input.zigzag()?).map_err(|_| NO_MESSAGE);
        let first = if depth == 0 { 0 } else { next_index()? };
        let mut selected = *self.plan.top_level.get(first).ok_or(NO_MESSAGE)?;
        for _ in 1..depth {
            let nested = &self.plan.messages.get(selected).ok_or(NO_MESSAGE)?.nested;
            selected = nested.get(next_index()?).copied().flatten().ok_or(NO_MESSAGE)?;
        }
        Ok(selected)
    }
}

impl<'d> Decoder<'d, '_> {
    /// Adds the sorted entries of a message, which is the concatenation of the entries `parts`.
    fn split(&mut self, message: &Message, parts: Range<usize>) -> Decoded<Range<usize>> {
        let start = self.entries.len();
        let mut expected = 0;
        for part in parts {
            let mut input = Input(self.last(part..part + 1).bytes());
            while !input.is_empty() {
                let (number, wire_type) = read_tag(&mut input)?;
                let wire = read_value(&mut input, number, wire_type)?;
                if message.fields.get(expected).is_none_or(|field| field.number != number) {
                    expected = message.fields.partition_point(|field| field.number < number);
                }
                let is_known =
                    message.fields.get(expected).is_some_and(|field| field.accepts(number, wire_type));
                expected += 1;
                if self.entries.len() > self.entries_max {
                    return Err(DecodeError::TooLarge);
                }
                self.entries.push(Entry { number: if is_known { number } else { number | UNKNOWN }, wire });
            }
        }
        let entries = self.entries.get_mut(start..).unwrap_or_default();
        if message.oneofs > 0 {
            mark_replaced(message, entries);
        }
        if !entries.is_sorted_by_key(|entry| entry.number) {
            entries.sort_by_key(|entry| entry.number);
        }
        Ok(start + entries.partition_point(|entry| entry.number == REPLACED)..self.entries.len())
    }

    /// Removes the entries with this number from the start of `entries`, and returns them.
    #[inline]
    fn take(&self, entries: &mut Range<usize>, number: u32) -> Range<usize> {
        let rest = self.entries.get(entries.clone()).unwrap_or_default();
        let start = entries.start;
        entries.start += rest.iter().take_while(|entry| entry.number == number).count();
        start..entries.start
    }

    /// Returns the last of some entries, or the zero value.
    #[inline]
    fn last(&self, entries: Range<usize>) -> Wire<'d> {
        self.entries.get(entries).and_then(<[Entry<'_>]>::last).map_or(Wire::Bits(0), |entry| entry.wire)
    }

    fn object(&mut self, message: &Message, entries: Range<usize>, depth: usize) -> Decoded {
        self.out.raw(b"{");
        self.members(message, entries, depth)
    }

    /// Writes the rest of an object that is open.
    fn members(&mut self, message: &Message, mut entries: Range<usize>, depth: usize) -> Decoded {
        for field in &message.fields {
            let own = self.take(&mut entries, field.number);
            if own.is_empty() && (field.label == Label::Optional || self.out.role == Role::Key) {
                self.out.skip();
                continue;
            }
            self.out.raw(&field.key);
            self.field(field, own, depth)?;
            self.out.end_item()?;
        }
        while let Some(&Entry { number, .. }) =
            self.entries.get(entries.clone()).and_then(<[Entry<'_>]>::first)
        {
            let own = self.take(&mut entries, number);
            self.unknown_field(number & !UNKNOWN, own)?;
        }
        self.out.close(b'}');
        Ok(())
    }

    /// Writes a field that the schema lacks under its number, as a list if it occurs several times.
    fn unknown_field(&mut self, number: u32, own: Range<usize>) -> Decoded {
        let is_list = own.len() > 1;
        self.out.raw(format!("\"{number}\":{}", if is_list { "[" } else { "" }).as_bytes());
        for index in own {
            match self.last(index..index + 1) {
                Wire::Bits(bits) => self.out.unsigned(bits),
                Wire::Bytes(bytes) => self.out.base64(bytes)?,
            }
            self.out.end_item()?;
        }
        if is_list {
            self.out.close(b']');
            self.out.end_item()?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, own: Range<usize>, depth: usize) -> Decoded {
        match field.label {
            Label::Implicit | Label::Optional => self.single(field, own, depth),
            Label::Repeated => self.list(field, own, depth + 1),
            Label::Map => self.map(field, own, depth + 1),
        }
    }

    fn list(&mut self, field: &Field, own: Range<usize>, depth: usize) -> Decoded {
        self.out.raw(b"[");
        for index in own {
            if let Wire::Bytes(packed) = self.last(index..index + 1)
                && field.is_packable()
            {
                let mut input = Input(packed);
                while !input.is_empty() {
                    self.scalar(&field.kind, read_value(&mut input, field.number, field.wire_type)?)?;
                    self.out.end_item()?;
                }
            } else {
                self.single(field, index..index + 1, depth)?;
                self.out.end_item()?;
            }
        }
        self.out.close(b']');
        Ok(())
    }

    fn map(&mut self, field: &Field, own: Range<usize>, depth: usize) -> Decoded {
        let message = self.plan.messages.get(field.message).ok_or(NO_MESSAGE)?;
        let [key, value] = message.fields.as_slice() else { return Err(NO_MESSAGE) };
        self.out.raw(b"{");
        for index in own {
            let len = self.entries.len();
            let mut entries = self.split(message, index..index + 1)?;
            let quote: &[u8] = if key.kind == Kind::String { b"" } else { b"\"" };
            self.out.raw(quote);
            self.scalar(&key.kind, self.last(self.take(&mut entries, key.number)))?;
            self.out.raw(quote);
            self.out.raw(b":");
            self.single(value, self.take(&mut entries, value.number), depth)?;
            self.out.end_item()?;
            self.entries.truncate(len);
        }
        self.out.close(b'}');
        Ok(())
    }

    /// Writes one value: the last scalar, or all messages merged.
    #[inline]
    fn single(&mut self, field: &Field, own: Range<usize>, depth: usize) -> Decoded {
        if !matches!(field.kind, Kind::Message(_)) {
            return self.scalar(&field.kind, self.last(own));
        }
        if depth >= DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        let message = self.plan.messages.get(field.message).ok_or(NO_MESSAGE)?;
        let len = self.entries.len();
        let entries = self.split(message, own)?;
        self.message(message, entries, depth + 1)?;
        self.entries.truncate(len);
        Ok(())
    }

    fn message(&mut self, message: &Message, mut entries: Range<usize>, depth: usize) -> Decoded {
        if message.meaning == Meaning::Object {
            return self.object(message, entries, depth);
        }
        if matches!(message.meaning, Meaning::Wrapper | Meaning::Json) {
            let mut fields =
                message.fields.iter().map(|field| (field, self.take(&mut entries, field.number)));
            let set =
                fields.find(|(_, own)| !own.is_empty()).or(message.fields.first().map(|field| (field, 0..0)));
            return set.map_or(Err(NO_MESSAGE), |(field, own)| self.field(field, own, depth));
        }

        let all = entries.clone();
        let values = [1, 2, 3, 4].map(|number| self.last(self.take(&mut entries, number)));
        let value = |number: u32| values.get(number as usize - 1).copied().unwrap_or(Wire::Bits(0));
        let unsigned = |number| u32::try_from(value(number).int32()).ok();
        match message.meaning {
            Meaning::Timestamp if let Some(nanos) = unsigned(2) => {
                let unit = if nanos.is_multiple_of(1000) { Unit::Micros } else { Unit::Nanos };
                self.out.seconds(value(1).bits().cast_signed(), nanos, unit, Zone::Utc);
            }
            Meaning::Date
                if let Some((month, day)) = unsigned(2).zip(unsigned(3))
                    && let Some(date) = NaiveDate::from_ymd_opt(value(1).int32(), month, day)
                    && is_shown(date) =>
            {
                self.out.date(date);
            }
            Meaning::Clock
                if let [Some(hours @ ..=24), Some(minutes @ ..60), Some(seconds @ ..=60), Some(nanos)] =
                    [1, 2, 3, 4].map(unsigned) =>
            {
                let seconds = i64::from((hours * 60 + minutes) * 60 + seconds);
                self.out.clock(seconds * 1_000_000_000 + i64::from(nanos), Unit::Nanos);
            }
            Meaning::Decimal(unscaled, scale) => {
                self.out.decimal(value(unscaled).bytes(), value(scale).int32().into())?;
            }
            // A date without a year, for example, keeps its fields.
            _ => self.object(message, all, depth)?,
        }
        Ok(())
    }

    #[inline]
    fn scalar(&mut self, kind: &Kind, wire: Wire<'_>) -> Decoded {
        match kind {
            Kind::String => return self.out.string(wire.bytes()),
            Kind::Bytes | Kind::Message(_) => return self.out.base64(wire.bytes()),
            Kind::Double => self.out.float(f64::from_bits(wire.bits())),
            Kind::Float => self.out.float(f32::from_bits(wire.int32().cast_unsigned())),
            Kind::Int32 | Kind::Sfixed32 => self.out.integer(wire.int32()),
            Kind::Int64 | Kind::Sfixed64 => self.out.integer(wire.bits().cast_signed()),
            Kind::Uint32 | Kind::Fixed32 => self.out.integer(wire.int32().cast_unsigned()),
            Kind::Uint64 | Kind::Fixed64 => self.out.unsigned(wire.bits()),
            Kind::Sint32 => self.out.integer(unzigzag(wire.int32().cast_unsigned().into())),
            Kind::Sint64 => self.out.integer(unzigzag(wire.bits())),
            Kind::Bool => self.out.bool(wire.bits() != 0),
            Kind::Enum(own) if own.full_name() == "google.protobuf.NullValue" => self.out.raw(b"null"),
            Kind::Enum(own) => match own.get_value(wire.int32()) {
                Some(value) => self.out.string(value.name().as_bytes())?,
                None => self.out.string(wire.int32().to_string().as_bytes())?,
            },
        }
        Ok(())
    }
}

impl Field {
    fn is_packable(&self) -> bool {
        self.label == Label::Repeated
            && !matches!(self.wire_type, WireType::LengthDelimited | WireType::StartGroup)
    }

    #[inline]
    fn accepts(&self, number: u32, wire_type: WireType) -> bool {
        self.number == number
            && (wire_type == self.wire_type || (wire_type == WireType::LengthDelimited && self.is_packable()))
    }
}

impl<'a> Wire<'a> {
    fn bits(self) -> u64 {
        if let Wire::Bits(bits) = self { bits } else { 0 }
    }

    #[expect(clippy::cast_possible_truncation, reason = "Protobuf defines it so")]
    fn int32(self) -> i32 {
        self.bits() as i32
    }

    fn bytes(self) -> &'a [u8] {
        if let Wire::Bytes(bytes) = self { bytes } else { &[] }
    }
}

/// Marks the members of each oneof that come before another member of it.
fn mark_replaced(message: &Message, entries: &mut [Entry<'_>]) {
    let mut winners = vec![None; message.oneofs];
    for entry in entries.iter_mut().rev() {
        let place = message.fields.binary_search_by_key(&entry.number, |field| field.number).ok();
        let oneof = place.and_then(|place| message.fields.get(place)?.oneof);
        if let Some(winner) = oneof.and_then(|oneof| winners.get_mut(oneof))
            && *winner.get_or_insert(entry.number) != entry.number
        {
            *winner = Some(REPLACED);
            entry.number = REPLACED;
        }
    }
}

#[inline]
fn read_tag(input: &mut Input<'_>) -> Decoded<(u32, WireType)> {
    let tag = input.varint()?;
    let number = u32::try_from(tag).ok().map(|tag| tag >> 3).filter(|number| *number > 0);
    number.zip(WireType::try_from(tag & 7).ok()).ok_or(MALFORMED)
}

#[inline]
fn read_value<'a>(input: &mut Input<'a>, number: u32, wire_type: WireType) -> Decoded<Wire<'a>> {
    Ok(match wire_type {
        WireType::Varint => Wire::Bits(input.varint()?),
        WireType::SixtyFourBit => Wire::Bits(u64::from_le_bytes(input.array()?)),
        WireType::ThirtyTwoBit => Wire::Bits(u32::from_le_bytes(input.array()?).into()),
        WireType::LengthDelimited => {
            let len = input.varint()?;
            Wire::Bytes(input.take(len)?)
        }
        WireType::StartGroup => Wire::Bytes(read_group(input, number)?),
        WireType::EndGroup => return Err(MALFORMED),
    })
}

/// Returns the content of a group, and passes its end.
fn read_group<'a>(input: &mut Input<'a>, number: u32) -> Decoded<&'a [u8]> {
    let mut start = *input;
    let mut open = 0_usize;
    loop {
        let len = start.0.len() - input.0.len();
        match read_tag(input)? {
            (_, WireType::StartGroup) => open += 1,
            (end, WireType::EndGroup) if open == 0 => {
                return if end == number { start.take(len as u64) } else { Err(MALFORMED) };
            }
            (_, WireType::EndGroup) => open -= 1,
            (inner, wire_type) => {
                read_value(input, inner, wire_type)?;
            }
        }
    }
}
