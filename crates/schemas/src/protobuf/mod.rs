//! Protobuf. `protox` and `prost-reflect` compile schemas, and `decode` reads values.

mod compatibility;
mod decode;
mod files;
mod plan;
mod text;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::FileDescriptor;

use crate::column::{self, Column};
use crate::protobuf::plan::{Plan, TypeRef};
use crate::source::Source;

pub(crate) use crate::protobuf::files::is_descriptor;

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: FileDescriptor,
    plan: Plan,
}

impl Protobuf {
    pub(crate) fn compile(source: &Source) -> Result<Protobuf, String> {
        let file = files::compile(source)?;
        Ok(Protobuf { plan: Plan::new(&file), file })
    }

    pub(crate) fn type_name(&self, message: usize) -> Option<&str> {
        Some(&self.plan.messages.get(message)?.name)
    }

    pub(crate) fn columns(&self, message: usize, may_nest: &dyn Fn(&str) -> bool) -> Vec<Column> {
        column::columns(TypeRef::Message(message), &|own| self.plan.layout(*own), may_nest)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.file.encode_to_vec())
    }

    /// Returns the file as text, without comments, services and custom options.
    pub(crate) fn text(&self) -> String {
        text::file(&self.file)
    }
}
