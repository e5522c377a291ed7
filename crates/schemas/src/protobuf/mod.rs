//! Protobuf. `protox` and `prost-reflect` compile schemas, and `decode` reads values.

mod compatibility;
mod decode;
mod files;
mod options;
mod plan;
mod size;
mod text;

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::FileDescriptor;

use crate::column::{self, Column};
use crate::protobuf::plan::{MapEntries, Plan, TypeRef};
use crate::source::Source;

pub(crate) use crate::protobuf::files::is_descriptor;
pub(crate) use crate::protobuf::size::ensure_size;

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: FileDescriptor,
    plan: Plan,
}

impl Protobuf {
    pub(crate) fn compile(source: &Source) -> Result<Protobuf, String> {
        let file = files::compile(source)?;
        let has_entries = is_descriptor(&source.text) || source.text.contains("map_entry");
        let map_entries = if has_entries { MapEntries::Counted } else { MapEntries::Skipped };
        Ok(Protobuf { plan: Plan::new(&file, map_entries), file })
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

    /// Returns the index of each nested message, which its text does not determine.
    pub(crate) fn nested_indexes(&self) -> BTreeMap<String, usize> {
        let is_own = |name: &str| {
            self.file
                .parent_pool()
                .get_message_by_name(name)
                .is_some_and(|own| own.parent_file() == self.file)
        };
        let nested = self.plan.messages.iter().flat_map(|message| message.nested.iter().enumerate());
        let named = nested.filter_map(|(index, message)| Some((self.type_name((*message)?)?, index)));
        named.filter(|(name, _)| is_own(name)).map(|(name, index)| (name.to_owned(), index)).collect()
    }

    /// Returns the file as text, without comments. That is the same for all of its spellings.
    pub(crate) fn text(&self) -> String {
        text::file(&self.file)
    }
}
