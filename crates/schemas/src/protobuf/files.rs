//! Compiles a Protobuf schema with its imports, and with the files that Confluent's clients never register.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use crate::source::{Source, ensure_name_len};

const MAIN: &str = "registered-schema.proto";
const META: &str = "confluent/meta.proto";

/// The library interprets the name and the value of an option recursively, without a limit.
const OPTION_DEPTH_MAX: usize = 100;

struct Files(Source);

pub(super) fn compile(source: &Source) -> Result<FileDescriptor, String> {
    let mut compiler = Compiler::with_file_resolver(Files(source.clone()));
    // Only the `Debug` form has the line.
    compiler.open_file(MAIN).map_err(|error| format!("{error:?}"))?;
    compiler.descriptor_pool().get_file_by_name(MAIN).ok_or_else(|| "it has no content".to_owned())
}

/// Returns whether a schema is a descriptor in Base64, as Python's client sends it. No text of a file is valid Base64.
pub(crate) fn is_descriptor(text: &str) -> bool {
    !text.is_empty() && BASE64_STANDARD.decode(text).is_ok()
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        let Files(source) = self;
        let import = source.imports.iter().find(|(known, _)| known == name).map(|(_, text)| text.as_str());
        let registered = if name == MAIN { Some(source.text.as_str()) } else { import };
        // The well-known types keep their definitions, which the decoder relies on.
        let file = match (GoogleFileResolver::new().open_file(name), bundled(name).as_deref().or(registered))
        {
            (Ok(file), _) => return Ok(file),
            (_, Some(text)) if is_descriptor(text) => from_descriptor(name, text)?,
            (_, Some(text)) => from_text(name, text)?,
            (Err(error), None) => return Err(error),
        };
        ensure_within_limits(&file.file_descriptor_proto().transcode_to_dynamic(), 0)
            .map_err(|cause| Error::new(format!("{name}: {cause}")))?;
        Ok(file)
    }
}

fn from_descriptor(name: &str, base64: &str) -> Result<File, Error> {
    let mut bytes = BASE64_STANDARD.decode(base64).map_err(Error::new)?;
    // A later field replaces an earlier one. Decoding and encoding again would lose the custom options.
    bytes.extend(FileDescriptorProto { name: Some(name.to_owned()), ..Default::default() }.encode_to_vec());
    File::decode_file_descriptor_proto(bytes.as_slice()).map_err(Error::new)
}

fn from_text(name: &str, text: &str) -> Result<File, Error> {
    let mut file: FileDescriptorProto = File::from_source(name, text)?.into();
    file.source_code_info = None;
    // Confluent's converter uses these options without importing them.
    let has_meta = text.contains("(confluent.") || text.contains("(.confluent.");
    if has_meta && !file.dependency.iter().any(|import| import == META) {
        file.dependency.push(META.to_owned());
    }
    Ok(file.into())
}

/// Checks a part of a descriptor before the library resolves it. `prefix_len` is that of the names around it.
fn ensure_within_limits(part: &DynamicMessage, prefix_len: usize) -> Result<(), String> {
    let mut name_len = prefix_len;
    let mut depth = 0;
    let mut inner = Vec::new();
    for (field, value) in part.fields() {
        match (field.name(), value) {
            ("name" | "package", Value::String(name)) => name_len += name.len(),
            ("name", Value::List(steps)) => depth += steps.len(),
            ("aggregate_value", Value::String(text)) => depth += text.matches(['{', '<', '[']).count(),
            (_, Value::Message(message)) => inner.push(message),
            (_, Value::List(items)) => inner.extend(items.iter().filter_map(Value::as_message)),
            _ => {}
        }
    }
    if depth > OPTION_DEPTH_MAX {
        return Err(format!("an option has more than {OPTION_DEPTH_MAX} brackets and dots"));
    }
    ensure_name_len(name_len)?;
    inner.into_iter().try_for_each(|message| ensure_within_limits(message, name_len))
}

/// Returns a file that Confluent's clients and registry have built in.
fn bundled(name: &str) -> Option<String> {
    let (folder, stem) = name.strip_suffix(".proto")?.rsplit_once('/')?;
    let package = folder.replace('/', ".");
    let marker = format!("\n# {package} {stem}\n");
    let (_, rest) = include_str!("bundled.txt").split_once(&marker)?;
    let body = rest.split("\n# ").next()?;
    Some(format!("syntax = \"proto3\"; package {package}; {body}"))
}
