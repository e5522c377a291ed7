//! Writes Protobuf options as text, in the order of their numbers.

use prost_reflect::{DynamicMessage, Kind, Value};

/// Returns `NAME = VALUE` for each option, and for each item of a repeated one.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    let built_in = options.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let custom =
        options.extensions().map(|(field, value)| (format!("({})", field.full_name()), field.kind(), value));

    let mut texts = Vec::new();
    for (name, kind, value) in built_in.chain(custom) {
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        texts.extend(items.iter().map(|item| format!("{name} = {}", literal(&kind, item))));
    }
    texts
}

/// Returns a comment with the options whose definitions a descriptor does not import, if there are any.
pub(super) fn undefined(options: &DynamicMessage) -> Option<String> {
    let mut bytes = Vec::new();
    for field in options.unknown_fields() {
        field.encode(&mut bytes);
    }
    (!bytes.is_empty()).then(|| format!("// options without a definition: {}", hex::encode(bytes)))
}

pub(super) fn literal(kind: &Kind, value: &Value) -> String {
    match value {
        Value::EnumNumber(number) => match kind.as_enum().and_then(|own| own.get_value(*number)) {
            Some(known) => known.name().to_owned(),
            None => number.to_string(),
        },
        Value::Message(message) => {
            let fields =
                message.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
            let extensions = message
                .extensions()
                .map(|(field, value)| (format!("[{}]", field.full_name()), field.kind(), value));
            let members = fields
                .chain(extensions)
                .map(|(name, kind, value)| format!("{name}: {}", literal(&kind, value)));
            format!("{{ {} }}", members.collect::<Vec<_>>().join(", "))
        }
        Value::List(items) => {
            format!("[{}]", items.iter().map(|item| literal(kind, item)).collect::<Vec<_>>().join(", "))
        }
        Value::Map(entries) => {
            let value_kind =
                kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let entries = entries.into_iter().map(|(key, value)| {
                format!("{{ key: {}, value: {} }}", Value::from(key.clone()), literal(&value_kind, value))
            });
            format!("[{}]", entries.collect::<Vec<_>>().join(", "))
        }
        Value::F32(_) | Value::F64(_) => value.to_string().to_lowercase(),
        _ => value.to_string(),
    }
}
