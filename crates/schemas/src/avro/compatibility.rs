//! Checks Avro's schema resolution as Java's library does, which Confluent's registry uses. Logical types do not count.
//!
//! The checker of `apache-avro` compares logical types, ignores the aliases of types, and is quadratic in symbols.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::avro::resolved::{Resolved, fields, list, text};

/// A reader's type and a writer's, which it has to read, and the field that has them.
#[derive(Clone, Copy)]
struct Pair<'r> {
    read: &'r Value,
    written: &'r Value,
    field: &'r str,
}

impl Resolved {
    /// An error begins with the name that Java's library has for it.
    pub(crate) fn ensure_reads(&self, writer: &Resolved) -> Result<(), String> {
        let mut unchecked = vec![Pair { read: &self.root, written: &writer.root, field: "" }];
        let mut seen = HashSet::new();
        while let Some(pair) = unchecked.pop() {
            let (_, read) = self.kind(pair.read);
            let (_, written) = writer.kind(pair.written);
            if seen.insert((std::ptr::from_ref(read), std::ptr::from_ref(written))) {
                let place = if pair.field.is_empty() {
                    String::new()
                } else {
                    format!(" in the field {}", pair.field)
                };
                unchecked.extend(self.inner_pairs(writer, pair).map_err(|reason| reason + &place)?);
            }
        }
        Ok(())
    }

    /// Checks the outermost level of two types, and returns what remains to be checked.
    fn inner_pairs<'r>(&'r self, writer: &'r Resolved, pair: Pair<'r>) -> Result<Vec<Pair<'r>>, String> {
        let (read_kind, read) = self.kind(pair.read);
        let (written_kind, written) = writer.kind(pair.written);
        let written_name = written["name"].as_str().unwrap_or(written_kind);

        match (read_kind, written_kind) {
            (_, "union") => Ok(list(written).iter().map(|written| Pair { written, ..pair }).collect()),
            ("union", _) => {
                let matching = list(read).iter().filter(|branch| {
                    let (kind, branch) = self.kind(branch);
                    reads_kind(kind, written_kind) && reads_name(branch, written)
                });
                let best = matching.max_by_key(|branch| self.kind(branch).1["name"] == written["name"]);
                let missing = || format!("MISSING_UNION_BRANCH: the reader's union lacks {written_name}");
                Ok(vec![Pair { read: best.ok_or_else(missing)?, ..pair }])
            }
            _ if !reads_kind(read_kind, written_kind) => {
                Err(format!("TYPE_MISMATCH: the reader has {read_kind}, and the writer {written_kind}"))
            }
            _ if !reads_name(read, written) => Err(format!(
                "NAME_MISMATCH: the reader has {}, and the writer {written_name}",
                text(&read["name"])
            )),
            ("array", _) => Ok(vec![Pair { read: &read["items"], written: &written["items"], ..pair }]),
            ("map", _) => Ok(vec![Pair { read: &read["values"], written: &written["values"], ..pair }]),
            ("record", _) => field_pairs(read, written),
            ("fixed", _) if read["size"] != written["size"] => {
                Err(format!("FIXED_SIZE_MISMATCH: {written_name} has another size"))
            }
            ("enum", _) if read.get("default").is_none() => {
                let known: HashSet<&str> = list(&read["symbols"]).iter().map(text).collect();
                match list(&written["symbols"]).iter().find(|symbol| !known.contains(text(symbol))) {
                    Some(symbol) => {
                        Err(format!("MISSING_ENUM_SYMBOLS: the reader's {written_name} lacks {symbol}"))
                    }
                    None => Ok(Vec::new()),
                }
            }
            _ => Ok(Vec::new()),
        }
    }
}

fn reads_kind(read: &str, written: &str) -> bool {
    read == written
        || matches!(
            (read, written),
            ("long", "int")
                | ("float", "int" | "long")
                | ("double", "int" | "long" | "float")
                | ("bytes", "string")
                | ("string", "bytes")
        )
}

/// Names match without their namespaces, and aliases with them.
fn reads_name(read: &Value, written: &Value) -> bool {
    let unqualified = [read, written].map(|own| text(&own["name"]).rsplit('.').next());
    unqualified[0] == unqualified[1] || list(&read["aliases"]).contains(&written["name"])
}

fn field_pairs<'r>(read: &'r Value, written: &'r Value) -> Result<Vec<Pair<'r>>, String> {
    let written: HashMap<&str, &Value> =
        fields(written).iter().map(|field| (text(&field["name"]), &field["type"])).collect();
    let mut pairs = Vec::new();
    for field in fields(read) {
        let name = text(&field["name"]);
        let mut names = [name].into_iter().chain(list(&field["aliases"]).iter().map(text));
        match names.find_map(|name| written.get(name)) {
            Some(written) => pairs.push(Pair { read: &field["type"], written, field: name }),
            None if field.get("default").is_some() => {}
            None => {
                return Err(format!(
                    "READER_FIELD_MISSING_DEFAULT_VALUE: only the reader has {name}, without a default"
                ));
            }
        }
    }
    Ok(pairs)
}
