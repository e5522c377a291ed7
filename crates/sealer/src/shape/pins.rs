//! `Pin`: a type that a person has chosen for a column.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::shape::document::quoted;
use crate::shape::kind::Kind;
use crate::shape::tree::DEPTH_MAX;

/// The step of a path that leads to the items of a list.
pub(super) const ITEMS: &str = "[]";

/// A type that a person has chosen for a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias("type override"))]
pub struct Pin {
    pub(super) path: Vec<String>,
    #[serde(rename = "type")]
    pub(super) kind: Kind,
}

impl Pin {
    /// Reads a path of keys such as `price`, `user.id`, `items[].price` or `"key.with.dots"`, and a type.
    ///
    /// # Errors
    /// Says how to write the one that is wrong.
    pub fn new(path: &str, kind: &str) -> Result<Pin, String> {
        let kind: Kind = kind.parse()?;
        if kind.is_nested() {
            return Err(format!("a {kind} cannot be pinned: pin the columns in it, or pin it as json"));
        }
        let steps = steps(path).filter(|steps| steps.len() <= DEPTH_MAX).ok_or_else(|| {
            format!(
                "{path:?} is no path of up to {DEPTH_MAX} steps, such as price, user.id, items[].price or \"a.b\""
            )
        })?;
        Ok(Pin { path: steps, kind })
    }

    /// Returns the path of keys, as [`Pin::new`] reads it.
    pub fn path(&self) -> String {
        path_text(self.path.iter().map(String::as_str))
    }

    /// Returns the type.
    pub fn kind(&self) -> Kind {
        self.kind
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as {}", self.path(), self.kind)
    }
}

fn steps(mut text: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    loop {
        let end = if text.starts_with('"') {
            let mut keys = serde_json::Deserializer::from_str(text).into_iter::<String>();
            steps.push(keys.next()?.ok()?);
            keys.byte_offset()
        } else {
            let key = text.split(['.', '[']).next().filter(|key| !key.is_empty())?;
            steps.push(key.to_owned());
            key.len()
        };
        text = text.get(end..)?;
        while let Some(rest) = text.strip_prefix(ITEMS) {
            steps.push(ITEMS.to_owned());
            text = rest;
        }
        if text.is_empty() {
            return Some(steps);
        }
        text = text.strip_prefix('.')?;
    }
}

pub(super) fn path_text<'a>(steps: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::new();
    for step in steps {
        let is_list = step == ITEMS && !text.is_empty();
        text.push_str(if is_list || text.is_empty() { "" } else { "." });
        let is_bare = is_list || !(step.is_empty() || step.contains(['.', '[', '"']));
        text.push_str(&if is_bare { step.to_owned() } else { quoted(step) });
    }
    text
}
