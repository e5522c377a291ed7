//! Writes a compiled Protobuf file as text. Clients register either text or a descriptor, and most read only text.

use prost_reflect::{
    Cardinality, EnumDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, Syntax, Value,
};

use crate::protobuf::plan::decimal_size;

pub(super) fn file(file: &FileDescriptor) -> String {
    let syntax = if file.syntax() == Syntax::Proto3 { "proto3" } else { "proto2" };
    let mut lines = vec![format!("syntax = \"{syntax}\";")];
    if !file.package_name().is_empty() {
        lines.push(format!("package {};", file.package_name()));
    }
    let public: Vec<FileDescriptor> = file.public_dependencies().collect();
    for import in file.dependencies() {
        let word = if public.contains(&import) { "import public" } else { "import" };
        lines.push(format!("{word} {};", Value::String(import.name().to_owned())));
    }
    for (option, value) in file.options().fields() {
        lines
            .extend(literal(&option.kind(), value).map(|text| format!("option {} = {text};", option.name())));
    }
    lines.extend(file.messages().flat_map(|own| block(&format!("message {}", own.name()), body(&own))));
    lines.extend(file.enums().flat_map(|own| enumeration(&own)));
    lines.join("\n") + "\n"
}

fn block(head: &str, lines: Vec<String>) -> Vec<String> {
    let indented = lines.into_iter().map(|line| format!("  {line}"));
    [format!("{head} {{")].into_iter().chain(indented).chain(["}".to_owned()]).collect()
}

fn body(message: &MessageDescriptor) -> Vec<String> {
    let oneof_of = |field: &FieldDescriptor| field.containing_oneof().filter(|oneof| !oneof.is_synthetic());
    let mut lines: Vec<String> = message
        .fields()
        .filter(|own| oneof_of(own).is_none())
        .flat_map(|own| field(&own, label(&own)))
        .collect();
    for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        let members = oneof.fields().flat_map(|own| field(&own, "")).collect();
        lines.extend(block(&format!("oneof {}", oneof.name()), members));
    }
    for child in message.child_messages().filter(|child| !child.is_map_entry()) {
        let is_group = |own: FieldDescriptor| own.is_group() && own.kind().as_message() == Some(&child);
        if !message.fields().any(is_group) {
            lines.extend(block(&format!("message {}", child.name()), body(&child)));
        }
    }
    lines.extend(message.child_enums().flat_map(|own| enumeration(&own)));
    lines
}

fn label(field: &FieldDescriptor) -> &'static str {
    match field.cardinality() {
        _ if field.is_map() => "",
        Cardinality::Repeated => "repeated ",
        Cardinality::Required => "required ",
        _ if field.parent_file().syntax() == Syntax::Proto3 && field.containing_oneof().is_none() => "",
        Cardinality::Optional => "optional ",
    }
}

fn field(field: &FieldDescriptor, label: &str) -> Vec<String> {
    let kind = field.kind();
    let number = field.number();
    let type_name = match kind.as_message() {
        // A descriptor can claim that any message is a group, even the one that contains it.
        Some(group)
            if field.is_group() && group.parent_message().as_ref() == Some(field.parent_message()) =>
        {
            return block(&format!("{label}group {} = {number}", group.name()), body(group));
        }
        Some(entry) if field.is_map() => {
            format!(
                "map<{}>",
                entry.fields().map(|part| type_name(&part.kind())).collect::<Vec<_>>().join(", ")
            )
        }
        _ => type_name(&kind),
    };

    let proto = field.field_descriptor_proto();
    let mut options = Vec::new();
    if proto.default_value.is_some() {
        options.extend(literal(&kind, &field.default_value()).map(|text| format!("default = {text}")));
    }
    options
        .extend(proto.options.as_ref().and_then(|own| own.packed).map(|packed| format!("packed = {packed}")));
    if let Some((precision, scale)) = decimal_size(field) {
        options.push(format!(
            r#"(confluent.field_meta) = {{ params: [{{ key: "precision", value: "{precision}" }}, {{ key: "scale", value: "{scale}" }}] }}"#
        ));
    }

    let options = if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) };
    vec![format!("{label}{type_name} {} = {number}{options};", field.name())]
}

fn enumeration(own: &EnumDescriptor) -> Vec<String> {
    let proto = own.enum_descriptor_proto();
    let has_aliases = proto.options.as_ref().is_some_and(|options| options.allow_alias == Some(true));
    let option = has_aliases.then(|| "option allow_alias = true;".to_owned());
    let values = proto.value.iter().map(|value| format!("{} = {};", value.name(), value.number()));
    block(&format!("enum {}", own.name()), option.into_iter().chain(values).collect())
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(own) => format!(".{}", own.full_name()),
        Kind::Enum(own) => format!(".{}", own.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn literal(kind: &Kind, value: &Value) -> Option<String> {
    match value {
        Value::EnumNumber(number) => Some(kind.as_enum()?.get_value(*number)?.name().to_owned()),
        Value::Message(_) | Value::List(_) | Value::Map(_) => None,
        Value::F32(_) | Value::F64(_) => Some(value.to_string().to_lowercase()),
        _ => Some(value.to_string()),
    }
}
