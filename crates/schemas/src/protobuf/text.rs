//! Writes a compiled Protobuf file as text. Clients register either text or a descriptor, and most read only text.
//!
//! The text is also a schema's identity, so it has all that a descriptor has, except for comments.

use std::ops::RangeInclusive;

use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};

use crate::protobuf::options::{assignments, literal, undefined};

/// The highest number of a field.
const NUMBER_MAX: i64 = (1 << 29) - 1;

pub(super) fn file(file: &FileDescriptor) -> String {
    let syntax = if file.syntax() == Syntax::Proto3 { "proto3" } else { "proto2" };
    let mut lines = vec![format!("syntax = \"{syntax}\";")];
    if !file.package_name().is_empty() {
        lines.push(format!("package {};", file.package_name()));
    }
    let public: Vec<FileDescriptor> = file.public_dependencies().collect();
    for import in file.dependencies() {
        let word = if public.contains(&import) { "import public" } else { "import" };
        lines.push(format!("{word} {};", quoted(import.name())));
    }

    lines.extend(option_statements(&file.options()));
    lines.extend(file.messages().flat_map(|own| block(&format!("message {}", own.name()), body(&own))));
    lines.extend(file.enums().flat_map(|own| enumeration(&own)));
    lines.extend(file.extensions().flat_map(|own| extension(&own)));
    lines.extend(file.services().flat_map(|own| service(&own)));
    lines.join("\n") + "\n"
}

fn block(head: &str, lines: Vec<String>) -> Vec<String> {
    let indented = lines.into_iter().map(|line| format!("  {line}"));
    [format!("{head} {{")].into_iter().chain(indented).chain(["}".to_owned()]).collect()
}

fn body(message: &MessageDescriptor) -> Vec<String> {
    let mut lines = option_statements(&message.options());
    let inclusive = |range: std::ops::Range<u32>| i64::from(range.start)..=i64::from(range.end) - 1;
    lines.extend(ranges("reserved", message.reserved_ranges().map(inclusive), NUMBER_MAX));
    lines.extend(reserved_names(message.reserved_names()));
    lines.extend(ranges("extensions", message.extension_ranges().map(inclusive), NUMBER_MAX));

    let oneof_of = |field: &FieldDescriptor| field.containing_oneof().filter(|oneof| !oneof.is_synthetic());
    lines.extend(
        message.fields().filter(|own| oneof_of(own).is_none()).flat_map(|own| field(&own, label(&own))),
    );
    for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        let mut members = option_statements(&oneof.options());
        members.extend(oneof.fields().flat_map(|own| field(&own, "")));
        lines.extend(block(&format!("oneof {}", oneof.name()), members));
    }

    for child in message.child_messages().filter(|child| !child.is_map_entry()) {
        let is_group = |own: FieldDescriptor| own.is_group() && own.kind().as_message() == Some(&child);
        if !message.fields().any(is_group) {
            lines.extend(block(&format!("message {}", child.name()), body(&child)));
        }
    }
    lines.extend(message.child_enums().flat_map(|own| enumeration(&own)));
    lines.extend(message.child_extensions().flat_map(|own| extension(&own)));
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
    let mut settings = Vec::new();
    if field.field_descriptor_proto().default_value.is_some() {
        settings.push(format!("default = {}", literal(&kind, &field.default_value())));
    }
    if field.json_name() != default_json_name(field.name()) {
        settings.push(format!("json_name = {}", quoted(field.json_name())));
    }

    let type_name = match kind.as_message() {
        // A descriptor can claim that any message is a group, even the one that contains it.
        Some(group)
            if field.is_group() && group.parent_message().as_ref() == Some(field.parent_message()) =>
        {
            let options = brackets(Vec::new(), &field.options());
            return block(&format!("{label}group {} = {number}{options}", group.name()), body(group));
        }
        Some(entry) if field.is_map() => {
            format!(
                "map<{}>",
                entry.fields().map(|part| type_name(&part.kind())).collect::<Vec<_>>().join(", ")
            )
        }
        _ => type_name(&kind),
    };
    statement(&format!("{label}{type_name} {} = {number}", field.name()), settings, &field.options())
}

fn extension(field: &ExtensionDescriptor) -> Vec<String> {
    let label = match field.parent_file().syntax() {
        _ if field.is_list() => "repeated ",
        Syntax::Proto3 => "",
        Syntax::Proto2 => "optional ",
    };
    let mut settings = Vec::new();
    if field.field_descriptor_proto().default_value.is_some() {
        settings.push(format!("default = {}", literal(&field.kind(), &field.default_value())));
    }
    let head = format!("{label}{} {} = {}", type_name(&field.kind()), field.name(), field.number());
    block(
        &format!("extend .{}", field.containing_message().full_name()),
        statement(&head, settings, &field.options()),
    )
}

fn enumeration(own: &EnumDescriptor) -> Vec<String> {
    let mut lines = option_statements(&own.options());
    let reserved = own.reserved_ranges().map(|range| i64::from(*range.start())..=i64::from(*range.end()));
    lines.extend(ranges("reserved", reserved, i32::MAX.into()));
    lines.extend(reserved_names(own.reserved_names()));

    // The first value is the default, so the values keep their order.
    for value in
        own.enum_descriptor_proto().value.iter().filter_map(|value| own.get_value_by_name(value.name()))
    {
        lines.extend(statement(
            &format!("{} = {}", value.name(), value.number()),
            Vec::new(),
            &value.options(),
        ));
    }
    block(&format!("enum {}", own.name()), lines)
}

fn service(own: &ServiceDescriptor) -> Vec<String> {
    let stream = |is_streaming: bool| if is_streaming { "stream " } else { "" };
    let mut lines = option_statements(&own.options());
    for method in own.methods() {
        let input = format!("{}.{}", stream(method.is_client_streaming()), method.input().full_name());
        let output = format!("{}.{}", stream(method.is_server_streaming()), method.output().full_name());
        lines.extend(block(
            &format!("rpc {}({input}) returns ({output})", method.name()),
            option_statements(&method.options()),
        ));
    }
    block(&format!("service {}", own.name()), lines)
}

fn option_statements(options: &DynamicMessage) -> Vec<String> {
    let statements = assignments(options).into_iter().map(|assignment| format!("option {assignment};"));
    statements.chain(undefined(options)).collect()
}

fn statement(head: &str, settings: Vec<String>, options: &DynamicMessage) -> Vec<String> {
    undefined(options).into_iter().chain([format!("{head}{};", brackets(settings, options))]).collect()
}

fn brackets(mut settings: Vec<String>, options: &DynamicMessage) -> String {
    settings.extend(assignments(options));
    if settings.is_empty() { String::new() } else { format!(" [{}]", settings.join(", ")) }
}

fn ranges(word: &str, numbers: impl Iterator<Item = RangeInclusive<i64>>, max: i64) -> Vec<String> {
    let mut bounds: Vec<(i64, i64)> = numbers.map(RangeInclusive::into_inner).collect();
    bounds.sort_unstable();
    let line = |(first, last)| match last {
        _ if first == last => format!("{word} {first};"),
        _ if last >= max => format!("{word} {first} to max;"),
        _ => format!("{word} {first} to {last};"),
    };
    bounds.into_iter().map(line).collect()
}

fn reserved_names<'n>(names: impl Iterator<Item = &'n str>) -> Vec<String> {
    let mut lines: Vec<String> = names.map(|name| format!("reserved {};", quoted(name))).collect();
    lines.sort();
    lines
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(own) => format!(".{}", own.full_name()),
        Kind::Enum(own) => format!(".{}", own.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn quoted(text: &str) -> String {
    Value::String(text.to_owned()).to_string()
}

/// Returns the name in lower camel case, as `protoc` derives it.
fn default_json_name(name: &str) -> String {
    let mut words = name.split('_');
    let mut json_name = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        json_name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        json_name.extend(letters);
    }
    json_name
}
