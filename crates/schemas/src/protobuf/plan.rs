//! `Plan`: the messages of a Protobuf file and its imports, indexed for decoding.

use std::collections::{HashMap, HashSet};

use prost::encoding::WireType;
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MapKey, MessageDescriptor};

use crate::column::{ANY_DECIMAL, Layout};
use crate::output::encoded_key;

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) messages: Vec<Message>,
    /// The messages at the top of the file, which a value's first index selects.
    pub(super) top_level: Vec<usize>,
    /// The only one of those that no other message contains. Its values need not name their type.
    pub(super) main: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) name: String,
    /// Sorted by number.
    pub(super) fields: Vec<Field>,
    /// The nested messages that a further index selects. The entry of a map is never a value.
    pub(super) nested: Vec<Option<usize>>,
    pub(super) oneofs: usize,
    pub(super) meaning: Meaning,
}

/// Whether the index of a nested message counts the entries of maps. A client counts those that it registers: Python's and
/// older Java clients register them as messages, and current Java clients do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MapEntries {
    Counted,
    Skipped,
}

/// How a message is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Object,
    /// As the value of its only field.
    Wrapper,
    /// Like a wrapper, for `Struct`, `ListValue` and `Value`.
    Json,
    Timestamp,
    Date,
    Clock,
    /// The numbers of the fields with the unscaled value and with the scale.
    Decimal(u32, u32),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    name: String,
    pub(super) key: Box<[u8]>,
    pub(super) kind: Kind,
    /// The index of its message, if it has one.
    pub(super) message: usize,
    pub(super) wire_type: WireType,
    pub(super) label: Label,
    pub(super) oneof: Option<usize>,
    decimal_size: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    /// If it is missing, it has its zero value.
    Implicit,
    /// If it is missing, it is null.
    Optional,
    Repeated,
    Map,
}

/// Identifies a type for [`Plan::layout`]. A field is the index of its message and its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TypeRef {
    Message(usize),
    List(usize, usize),
    Scalar(usize, usize),
}

impl Plan {
    pub(super) fn new(file: &FileDescriptor, map_entries: MapEntries) -> Plan {
        let all: Vec<MessageDescriptor> = file.parent_pool().all_messages().collect();
        let indexes: HashMap<&str, usize> = all.iter().map(MessageDescriptor::full_name).zip(0..).collect();
        let index_of = |message: &MessageDescriptor| indexes.get(message.full_name()).copied().unwrap_or(0);
        let plan_message = |message: &MessageDescriptor| {
            let mut fields: Vec<Field> =
                message.fields().map(|field| Field::new(&field, &index_of)).collect();
            fields.sort_by_key(|field| field.number);
            let nested = message
                .child_messages()
                .filter(|child| map_entries == MapEntries::Counted || !child.is_map_entry());
            Message {
                name: message.full_name().to_owned(),
                nested: nested.map(|child| (!child.is_map_entry()).then(|| index_of(&child))).collect(),
                oneofs: message.oneofs().filter(|oneof| !oneof.is_synthetic()).count(),
                meaning: meaning_of(message, &fields),
                fields,
            }
        };
        let messages: Vec<Message> = all.iter().map(plan_message).collect();
        let top_level: Vec<usize> = file.messages().map(|message| index_of(&message)).collect();
        let mut contained = HashSet::new();
        for (index, message) in messages.iter().enumerate() {
            let inner = message.fields.iter().filter(|field| field.kind.as_message().is_some());
            contained.extend(inner.map(|field| field.message).filter(|inner| *inner != index));
        }
        let mut roots = top_level.iter().copied().filter(|index| !contained.contains(index));
        let main = roots.next().filter(|_| roots.next().is_none());
        Plan { messages, top_level, main }
    }

    pub(super) fn layout(&self, own: TypeRef) -> Layout<TypeRef> {
        match own {
            TypeRef::Message(index) => {
                let fields = self.messages.get(index).into_iter().flat_map(|message| &message.fields);
                let field = |(place, field): (usize, &Field)| match field.label {
                    Label::Repeated => (field.name.clone(), TypeRef::List(index, place)),
                    _ => (field.name.clone(), self.item(index, place)),
                };
                Layout::Struct(fields.enumerate().map(field).collect())
            }
            TypeRef::List(index, place) => Layout::List(self.item(index, place)),
            TypeRef::Scalar(index, place) => {
                self.field(index, place).map_or(Layout::Unknown, |field| self.scalar_layout(field))
            }
        }
    }

    fn field(&self, index: usize, place: usize) -> Option<&Field> {
        self.messages.get(index)?.fields.get(place)
    }

    fn meaning(&self, field: &Field) -> Option<Meaning> {
        field.kind.as_message().and(self.messages.get(field.message)).map(|message| message.meaning)
    }

    /// Returns the type of one value of a field.
    fn item(&self, index: usize, place: usize) -> TypeRef {
        match self.field(index, place) {
            Some(field) if field.label != Label::Map && self.meaning(field) == Some(Meaning::Object) => {
                TypeRef::Message(field.message)
            }
            _ => TypeRef::Scalar(index, place),
        }
    }

    fn scalar_layout(&self, field: &Field) -> Layout<TypeRef> {
        Layout::of(match (self.meaning(field), &field.kind) {
            (Some(Meaning::Wrapper), _) => return self.layout(TypeRef::Scalar(field.message, 0)),
            (Some(Meaning::Decimal(..)), _) => match field.decimal_size {
                Some((precision, scale)) => return Layout::decimal(precision, scale),
                None => ANY_DECIMAL,
            },
            (Some(Meaning::Object | Meaning::Json), _) => "json",
            (Some(Meaning::Timestamp), _) => "time",
            (Some(Meaning::Date), _) => "date",
            (Some(Meaning::Clock), _) | (_, Kind::String | Kind::Bytes | Kind::Enum(_)) => "text",
            (_, Kind::Bool) => "bool",
            (_, Kind::Double | Kind::Float) => "double",
            (_, Kind::Uint64 | Kind::Fixed64) => "decimal(20,0)",
            _ => "long",
        })
    }
}

impl Field {
    fn new(field: &FieldDescriptor, index_of: &dyn Fn(&MessageDescriptor) -> usize) -> Field {
        let kind = field.kind();
        let label = match field {
            _ if field.is_map() => Label::Map,
            _ if field.is_list() => Label::Repeated,
            _ if field.supports_presence() => Label::Optional,
            _ => Label::Implicit,
        };
        let is_in_oneof = field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic());
        let oneof = field.field_descriptor_proto().oneof_index.filter(|_| is_in_oneof);
        Field {
            number: field.number(),
            name: field.name().to_owned(),
            key: encoded_key(field.name()),
            message: kind.as_message().map_or(0, index_of),
            wire_type: if field.is_group() { WireType::StartGroup } else { kind.wire_type() },
            kind,
            label,
            oneof: oneof.and_then(|index| index.try_into().ok()),
            decimal_size: decimal_size(field),
        }
    }
}

/// Returns the precision and the scale that Confluent's option gives to a decimal field.
fn decimal_size(field: &FieldDescriptor) -> Option<(u64, u64)> {
    let option = field.parent_pool().get_extension_by_name("confluent.field_meta")?;
    let options = field.options();
    let (_, meta) = options.extensions().find(|(known, _)| *known == option)?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    let parameter =
        |name: &str| parameters.as_map()?.get(&MapKey::String(name.to_owned()))?.as_str()?.parse().ok();
    Some((parameter("precision").unwrap_or(38), parameter("scale")?))
}

/// A schema may define other messages with the well-known names, so their fields are checked too.
fn meaning_of(message: &MessageDescriptor, fields: &[Field]) -> Meaning {
    let is_consecutive = fields.iter().zip(1..).all(|(field, number)| field.number == number);
    let kinds: Vec<&Kind> = fields.iter().map(|field| &field.kind).collect();
    let is_well_known = message.parent_file().name().starts_with("google/protobuf/");
    match (message.full_name(), kinds.as_slice()) {
        _ if !is_consecutive => Meaning::Object,
        ("google.protobuf.Struct" | "google.protobuf.ListValue" | "google.protobuf.Value", _)
            if is_well_known =>
        {
            Meaning::Json
        }
        (_, [kind]) if is_well_known && message.name().ends_with("Value") && kind.as_message().is_none() => {
            Meaning::Wrapper
        }
        _ if fields.iter().any(|field| field.label == Label::Repeated) => Meaning::Object,
        ("google.protobuf.Timestamp", [Kind::Int64, Kind::Int32]) => Meaning::Timestamp,
        ("google.type.Date", [Kind::Int32, Kind::Int32, Kind::Int32]) => Meaning::Date,
        ("google.type.TimeOfDay", [Kind::Int32, Kind::Int32, Kind::Int32, Kind::Int32]) => Meaning::Clock,
        ("confluent.type.Decimal", [Kind::Bytes, Kind::Uint32, Kind::Int32]) => Meaning::Decimal(1, 3),
        (_, [Kind::Int32, Kind::Bytes]) if message.name() == "VariableScaleDecimal" => Meaning::Decimal(2, 1),
        _ => Meaning::Object,
    }
}
