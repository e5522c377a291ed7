//! `BulkResponse`: writes the response to a bulk request, item by item. No I/O.

use std::io::Write;

use intake::{BulkAction, BulkItem, push_json_string};
use serde_json::Value;

use crate::http::ingest::elasticsearch::filter_path::FilterPath;
use crate::http::response::Problem;
use crate::http::response::protocol::elastic_error;

#[derive(Debug)]
pub(super) struct BulkResponse {
    filter: FilterPath,
    /// The filter's verdicts for each action so far, so that the filter is not evaluated for each item.
    kept_fields: Vec<(BulkAction, KeptFields)>,
    /// The items, each followed by a comma.
    items: Vec<u8>,
    has_errors: bool,
}

/// The fields that the items of one action have.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the fields are selected independently of each other")]
struct KeptFields {
    index: bool,
    id: bool,
    result: bool,
    status: bool,
    error_type: bool,
    error_reason: bool,
}

impl BulkResponse {
    pub(super) fn new(filter: FilterPath) -> BulkResponse {
        BulkResponse { filter, kept_fields: Vec::new(), items: Vec::new(), has_errors: false }
    }

    /// Adds an item with the id of its record, or its error.
    pub(super) fn push(&mut self, item: &BulkItem, outcome: &Result<u64, Problem>) {
        self.has_errors |= outcome.is_err();
        let kept = self.kept_fields(item.action);
        let out = &mut self.items;
        let item_start = out.len();
        let _cannot_fail = write!(out, r#"{{"{}":{{"#, item.action.name());
        let fields_start = out.len();
        write_fields(out, kept, item, outcome);
        if out.len() == fields_start {
            out.truncate(item_start);
        } else {
            out.pop();
            out.extend_from_slice(b"}},");
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.items.len() + 64);
        out.push(b'{');
        if self.filter.keeps(&["errors"]) {
            let _cannot_fail = write!(out, r#""errors":{},"#, self.has_errors);
        }
        if self.filter.keeps(&["took"]) {
            out.extend_from_slice(br#""took":0,"#);
        }
        if !self.items.is_empty() || self.filter.keeps(&["items"]) {
            out.extend_from_slice(br#""items":["#);
            out.extend_from_slice(self.items.strip_suffix(b",").unwrap_or_default());
            out.push(b']');
        }
        out.pop_if(|last| *last == b',');
        out.push(b'}');
        out
    }

    fn kept_fields(&mut self, action: BulkAction) -> KeptFields {
        if let Some((_, kept)) = self.kept_fields.iter().find(|(known, _)| *known == action) {
            return *kept;
        }
        let keeps = |field: &[&str]| self.filter.keeps(&[&["items", action.name()][..], field].concat());
        let kept = KeptFields {
            index: keeps(&["_index"]),
            id: keeps(&["_id"]),
            result: keeps(&["result"]),
            status: keeps(&["status"]),
            error_type: keeps(&["error", "type"]),
            error_reason: keeps(&["error", "reason"]),
        };
        self.kept_fields.push((action, kept));
        kept
    }
}

/// Writes the fields of an item, each followed by a comma.
fn write_fields(out: &mut Vec<u8>, kept: KeptFields, item: &BulkItem, outcome: &Result<u64, Problem>) {
    if kept.index {
        out.extend_from_slice(br#""_index":"#);
        push_json_string(out, item.index.as_bytes());
        out.push(b',');
    }

    if kept.id {
        let _cannot_fail = match (&item.id, outcome) {
            // Invalid UTF-8 in an id is replaced. A client could otherwise fail to parse the response, and resend all
            // documents.
            (Some(id), _) => write!(out, r#""_id":{},"#, String::from_utf8_lossy(id)),
            (None, Ok(record)) => write!(out, r#""_id":"{record}","#),
            (None, Err(_)) => write!(out, r#""_id":null,"#),
        };
    }

    if kept.result && outcome.is_ok() {
        out.extend_from_slice(br#""result":"created","#);
    }

    if kept.status {
        let status = match outcome {
            Ok(_) => 201,
            // Elasticsearch clients treat 429 as backpressure, and retry the item.
            Err(problem) if problem.status == 503 => 429,
            Err(problem) => problem.status,
        };
        let _cannot_fail = write!(out, r#""status":{status},"#);
    }

    if let Err(problem) = outcome
        && (kept.error_type || kept.error_reason)
    {
        let mut error = elastic_error(problem);
        if let Value::Object(fields) = &mut error {
            fields.retain(|key, _| if key == "type" { kept.error_type } else { kept.error_reason });
        }
        let _cannot_fail = write!(out, r#""error":{error},"#);
    }
}
