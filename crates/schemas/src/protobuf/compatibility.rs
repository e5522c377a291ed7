//! Checks that one Protobuf file reads the messages of another, by the rules for updating a message type.

use std::collections::HashSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use crate::protobuf::Protobuf;

impl Protobuf {
    pub(crate) fn ensure_reads(&self, writer: &Protobuf) -> Result<(), String> {
        let mut unchecked: Vec<MessageDescriptor> = writer.file.messages().collect();
        let mut seen = HashSet::new();
        while let Some(written) = unchecked.pop() {
            let name = written.full_name();
            if !seen.insert(name.to_owned()) {
                continue;
            }
            let read = self.file.parent_pool().get_message_by_name(name);
            let read = read.ok_or_else(|| format!("MESSAGE_REMOVED: the reader lacks the message {name}"))?;
            ensure_reads_fields(&read, &written)?;
            unchecked.extend(written.child_messages().filter(|child| !child.is_map_entry()));
            // Imported messages count only as far as both sides use them.
            for field in written.fields().filter(|field| read.get_field(field.number()).is_some()) {
                unchecked.extend(value_kind(&field).as_message().cloned());
            }
        }
        Ok(())
    }
}

fn ensure_reads_fields(read: &MessageDescriptor, written: &MessageDescriptor) -> Result<(), String> {
    let is_required = |field: &FieldDescriptor| field.cardinality() == Cardinality::Required;
    let is_in_oneof =
        |field: &FieldDescriptor| field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic());
    let refusal = |error: &str, field: &FieldDescriptor, reason: &str| {
        Err(format!("{error}: the field {} {reason}", field.full_name()))
    };

    for old in written.fields() {
        match read.get_field(old.number()) {
            None if is_required(&old) => {
                return refusal("REQUIRED_FIELD_REMOVED", &old, "is required, and the reader lacks it");
            }
            None if is_in_oneof(&old) => {
                return refusal("ONEOF_FIELD_REMOVED", &old, "is in a oneof, and the reader lacks it");
            }
            Some(new) if wire_class(&new) != wire_class(&old) => {
                return refusal("FIELD_SCALAR_KIND_CHANGED", &old, "has another type");
            }
            // Only repeated numbers have another encoding than single ones.
            Some(new) if new.is_list() != old.is_list() && (new.is_packed() || old.is_packed()) => {
                return refusal("FIELD_NUMERIC_LABEL_CHANGED", &old, "is repeated on only one side");
            }
            _ => {}
        }
    }

    for new in read.fields().filter(is_required) {
        if !written.get_field(new.number()).is_some_and(|old| is_required(&old)) {
            return refusal("REQUIRED_FIELD_ADDED", &new, "is required only by the reader");
        }
    }

    for oneof in read.oneofs() {
        let members = oneof.fields().filter_map(|new| written.get_field(new.number()));
        let origins: HashSet<String> = members
            .map(|old| {
                old.containing_oneof().map_or_else(|| old.name().to_owned(), |own| own.name().to_owned())
            })
            .collect();
        if origins.len() > 1 {
            return Err(format!(
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF: the oneof {} has fields that the writer can set together",
                oneof.full_name()
            ));
        }
    }
    Ok(())
}

/// Returns the kind of a field, or that of the values of a map.
fn value_kind(field: &FieldDescriptor) -> Kind {
    let kind = field.kind();
    let value = kind.as_message().filter(|_| field.is_map()).and_then(|entry| entry.get_field(2));
    value.map_or(kind, |value| value.kind())
}

/// Returns a name that is the same for all types that read each other's values.
fn wire_class(field: &FieldDescriptor) -> String {
    let class = |kind: Kind| match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "varint".to_owned()
        }
        Kind::Sint32 | Kind::Sint64 => "zigzag".to_owned(),
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32".to_owned(),
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64".to_owned(),
        Kind::String | Kind::Bytes => "bytes".to_owned(),
        other => format!("{other:?}"),
    };
    match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            entry.fields().map(|part| class(part.kind()) + " ").collect()
        }
        kind => class(kind),
    }
}
