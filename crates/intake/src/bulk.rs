//! Parses Elasticsearch `_bulk` requests into batches of records, each for one stream.
//!
//! Parsing validates the whole request, but copies no document. The records of a large request are built one piece at a
//! time.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use crate::date_math;
use crate::error::{Error, format_limit};
use crate::json::parse_single_object;
use crate::json_string::push_json_string;
use crate::raw_json::entries;

/// The estimated memory of an item and of its entry in the response, excluding their strings.
const ITEM_OVERHEAD_BYTES: usize = 256;

/// The maximum number of streams in one request. Each stream may have to be created, and needs its own fsync.
const STREAMS_MAX: usize = 256;

/// A body up to this size is one piece, so its documents for a stream are appended atomically.
const UNDIVIDED_BYTES_MAX: usize = 16 << 20;

/// The size of the documents in one piece of a larger body.
const PIECE_BYTES: usize = 8 << 20;

/// The size limit of a document. A longer record would not be parsed into columns.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;

/// The most bytes that a record adds to its document, besides the values of `_id` and `_index`.
const RECORD_OVERHEAD_BYTES: usize = r#","_id":,"_index":"""#.len() + 1;

/// A parsed `_bulk` request.
#[derive(Debug, Default)]
pub struct BulkRequest {
    /// The records to append, grouped by piece and stream.
    pub batches: Vec<BulkBatch>,
    /// The batches of each piece, in request order. The pieces depend only on the body, so a retry has the same.
    pub pieces: Vec<Range<usize>>,
    /// One item for each action, in request order.
    pub items: Vec<BulkItem>,
    /// The estimated memory of the items and of the response.
    pub memory_bytes: usize,
    /// The index of the last batch for each stream name.
    batch_by_stream: HashMap<String, usize>,
    /// The size of the documents in the last piece.
    last_piece_bytes: usize,
}

/// The records of one piece for one stream. Empty if all of the stream's items were rejected.
#[derive(Debug, Default)]
pub struct BulkBatch {
    /// The Elasticsearch index name without its date suffix. Not yet validated as a stream name.
    pub stream: String,
    /// The estimated size of [`BulkRequest::lines`]. 0 only if there is no record.
    pub bytes: usize,
    documents: Vec<Document>,
}

/// A valid document.
#[derive(Debug)]
struct Document {
    /// The position of its item in [`BulkRequest::items`].
    item: usize,
    /// Its bytes in the body.
    range: Range<usize>,
    /// Whether those bytes are a record as they are. Otherwise they have to be parsed again.
    is_verbatim: bool,
}

/// One action of a `_bulk` request.
#[derive(Debug)]
pub struct BulkItem {
    /// The requested operation.
    pub action: BulkAction,
    /// The Elasticsearch index name, including any date suffix.
    pub index: Arc<str>,
    /// The client's `_id`, as a JSON string.
    pub id: Option<Vec<u8>>,
    /// The position of the item's batch in [`BulkRequest::batches`].
    pub batch: usize,
    /// The position of the item's record in its batch, or the reason why the item was rejected.
    pub record: Result<u64, String>,
}

/// The operation of a `_bulk` item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BulkAction {
    /// Adds a document.
    Index,
    /// Adds a document, exactly like `Index`.
    Create,
    /// Changes a document. Always rejected.
    Update,
    /// Removes a document. Always rejected.
    Delete,
}

/// A parsed action line, which precedes its document.
struct ActionLine {
    action: BulkAction,
    index: Arc<str>,
    id: Option<Vec<u8>>,
    has_pipeline: bool,
}

impl BulkAction {
    const ALL: [BulkAction; 4] =
        [BulkAction::Index, BulkAction::Create, BulkAction::Update, BulkAction::Delete];

    /// Returns the action's name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            BulkAction::Index => "index",
            BulkAction::Create => "create",
            BulkAction::Update => "update",
            BulkAction::Delete => "delete",
        }
    }
}

impl BulkRequest {
    /// The error message for a document that requests an ingest pipeline. Ignoring the pipeline would be unsafe,
    /// because it may be meant to redact secrets.
    pub const NO_PIPELINE: &str = "ingest pipelines are not supported: send the documents without one";

    /// Returns whether the settings of a template or an index name an ingest pipeline for its documents.
    pub fn sets_pipeline(settings: &[u8]) -> bool {
        let has_pipeline = |key: &str| {
            memchr::memmem::find_iter(settings, key).any(|at| {
                if let Some(rest) = settings.get(at + key.len()..)
                    && let Some(value) = rest.trim_ascii_start().strip_prefix(b":")
                    && let Some(name) = value.trim_ascii_start().strip_prefix(b"\"")
                {
                    !name.starts_with(b"_none\"")
                } else {
                    false
                }
            })
        };
        has_pipeline("default_pipeline\"") || has_pipeline("final_pipeline\"")
    }

    /// Parses the body of a `_bulk` request. `index` is the default index from the URL path, and `now` is the
    /// time for date math in index names.
    ///
    /// # Errors
    /// [`Error::Malformed`] if an action line is malformed; [`Error::TooLarge`] if the items need more than `bytes_max`
    /// of memory, or names too many streams.
    pub fn parse(
        body: &[u8],
        index: Option<&str>,
        now: SystemTime,
        bytes_max: usize,
    ) -> Result<BulkRequest, Error> {
        let mut bulk = BulkRequest::default();
        let mut lines = (1..).zip(body.split(|byte| *byte == b'\n')).peekable();
        while let Some((number, line)) = lines.find(|(_, line): &(u64, _)| !line.trim_ascii().is_empty()) {
            let previous_index = bulk.items.last().map(|item| &item.index);
            let action_line = ActionLine::parse(line, index, previous_index)
                .map_err(|reason| Error::Malformed(format!("line {number}: {reason}")))?;
            let mut is_after_blank = false;
            while lines.next_if(|(_, line)| line.trim_ascii().is_empty()).is_some() {
                is_after_blank = true;
            }
            // If an action line is followed by a blank line and then another action line, its document is empty.
            let is_document =
                |line: &[u8]| !is_after_blank || ActionLine::parse(line, Some(""), None).is_err();
            let document =
                lines.next_if(|(_, line)| action_line.action != BulkAction::Delete && is_document(line));
            bulk.add(action_line, body, document.map_or(b"", |(_, line)| line), now);
            if bulk.memory_bytes > bytes_max {
                return Err(Error::TooLarge(format!(
                    "the items in the request total more than {}",
                    format_limit(bytes_max)
                )));
            }
            if bulk.batch_by_stream.len() > STREAMS_MAX {
                return Err(Error::TooLarge(format!("a request can write to at most {STREAMS_MAX} streams")));
            }
        }
        Ok(bulk)
    }

    /// Parses the body of a single-document request.
    pub fn from_document(body: &[u8], index: &str, id: Option<&str>, now: SystemTime) -> BulkRequest {
        let mut bulk = BulkRequest::default();
        let id = id.map(|id| json_string(id.as_bytes()));
        bulk.add(
            ActionLine { action: BulkAction::Index, index: index.into(), id, has_pipeline: false },
            body,
            body,
            now,
        );
        bulk
    }

    /// Returns the estimated size of the records in the largest piece.
    pub fn piece_bytes_max(&self) -> usize {
        let pieces = self.pieces.iter().filter_map(|piece| self.batches.get(piece.clone()));
        pieces.map(|batches| batches.iter().map(|batch| batch.bytes).sum()).max().unwrap_or(0)
    }

    /// Returns the records of a batch, one per line.
    ///
    /// # Panics
    /// If `body` is not the one that was parsed, or if there is no such batch.
    pub fn lines(&self, body: &[u8], batch: usize) -> Vec<u8> {
        let batch = self.batches.get(batch).expect("the batch exists");
        let mut lines = Vec::with_capacity(batch.bytes);
        for document in &batch.documents {
            let item = self.items.get(document.item).expect("a document has an item");
            let bytes = body.get(document.range.clone()).expect("the body has the document");
            let object = if document.is_verbatim {
                Cow::Borrowed(bytes)
            } else {
                parse_single_object(bytes).expect("the document was parsed before")
            };
            let dated_index = (batch.stream != *item.index).then(|| json_string(item.index.as_bytes()));
            push_record(
                &mut lines,
                &object,
                [(br#""_id":"#, item.id.as_deref()), (br#""_index":"#, dated_index.as_deref())],
            );
        }
        lines
    }

    /// Adds an item. `document` is a part of `body`, or empty.
    fn add(&mut self, action_line: ActionLine, body: &[u8], document: &[u8], now: SystemTime) {
        let ActionLine { action, mut index, id, has_pipeline } = action_line;
        let mut index_error = None;
        if index.starts_with('<') {
            match date_math::resolve(&index, now) {
                Ok(resolved) => index = resolved.into(),
                Err(reason) => index_error = Some(reason),
            }
        }
        let parsed = match (action, index_error) {
            (BulkAction::Update | BulkAction::Delete, _) => {
                Err(format!("streams are append-only, so {} is not supported", action.name()))
            }
            (_, Some(reason)) => Err(reason.to_owned()),
            _ if has_pipeline => Err(BulkRequest::NO_PIPELINE.to_owned()),
            _ => Document::parse(self.items.len(), body, document),
        };

        let is_piece_full =
            body.len() > UNDIVIDED_BYTES_MAX && self.last_piece_bytes + document.len() > PIECE_BYTES;
        if is_piece_full || self.pieces.is_empty() {
            self.pieces.push(self.batches.len()..self.batches.len());
            self.last_piece_bytes = 0;
        }
        self.last_piece_bytes += document.len();
        let batch_index = self.batch_in_last_piece(strip_date_suffix(&index));
        let batch = self.batches.get_mut(batch_index).expect("every indexed batch exists");
        let name_bytes = index.len() + id.as_ref().map_or(0, Vec::len);
        let record = parsed.map(|document| {
            batch.bytes += document.range.len() + name_bytes + RECORD_OVERHEAD_BYTES;
            batch.documents.push(document);
            batch.documents.len() as u64 - 1
        });
        let string_bytes = name_bytes + record.as_ref().err().map_or(0, String::len);
        self.memory_bytes += ITEM_OVERHEAD_BYTES + 2 * string_bytes;
        self.items.push(BulkItem { action, index, id, batch: batch_index, record });
    }

    /// Returns the index of the stream's batch in the last piece, and adds that batch if necessary.
    fn batch_in_last_piece(&mut self, stream: &str) -> usize {
        let piece = self.pieces.last_mut().expect("an item has a piece");
        if let Some(existing) = self.batch_by_stream.get(stream).filter(|batch| piece.contains(batch)) {
            return *existing;
        }
        self.batch_by_stream.insert(stream.to_owned(), piece.end);
        self.batches.push(BulkBatch { stream: stream.to_owned(), ..BulkBatch::default() });
        piece.end += 1;
        piece.end - 1
    }
}

impl Document {
    fn parse(item: usize, body: &[u8], document: &[u8]) -> Result<Document, String> {
        if document.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("the document is larger than {}", format_limit(DOCUMENT_BYTES_MAX)));
        }
        let (bytes, is_verbatim) = match parse_single_object(document) {
            Ok(Cow::Borrowed(record)) => (record, true),
            Ok(Cow::Owned(_)) => (document, false),
            Err(error) => return Err(format!("cannot parse the document: {error}")),
        };
        let start = bytes.as_ptr().addr() - body.as_ptr().addr();
        Ok(Document { item, range: start..start + bytes.len(), is_verbatim })
    }
}

/// Appends a line with a JSON object, extended by those `extra_fields` that have a value.
fn push_record(lines: &mut Vec<u8>, object: &[u8], extra_fields: [(&[u8], Option<&[u8]>); 2]) {
    let start = lines.len();
    lines.extend_from_slice(object.strip_suffix(b"}").unwrap_or(object).trim_ascii_end());
    for (key, value) in extra_fields {
        if let Some(value) = value {
            if lines.len() > start + 1 {
                lines.push(b',');
            }
            lines.extend_from_slice(key);
            lines.extend_from_slice(value);
        }
    }
    lines.extend_from_slice(b"}\n");
}

impl ActionLine {
    /// Parses an action line. Most items have the same index as the previous item, and share its allocation.
    fn parse(
        line: &[u8],
        default_index: Option<&str>,
        previous_index: Option<&Arc<str>>,
    ) -> Result<ActionLine, String> {
        let malformed = || {
            r#"expected an action such as {"index":{"_index":"logs"}}, followed by its document on the next line"#
                .to_owned()
        };

        let line = parse_single_object(line).map_err(|_| malformed())?;
        // In the JSON object of an action line, the action is the one member whose value is an object. Other members
        // are ignored, because winston-elasticsearch adds an `attempts` number to the line.
        let mut objects = entries(&line).filter(|entry| entry.value.starts_with(b"{"));
        let entry = objects.next().ok_or_else(malformed)?;
        if objects.next().is_some() {
            return Err(malformed());
        }
        let action =
            BulkAction::ALL.into_iter().find(|action| entry.has_key(action.name())).ok_or_else(malformed)?;

        let mut index = None;
        let mut id = None;
        let mut has_pipeline = false;
        for part in entries(entry.value).filter(|part| part.value != b"null") {
            if part.has_key("_index") {
                index = Some(
                    serde_json::from_slice::<String>(part.value).map_err(|_| "_index must be a string")?,
                );
            } else if part.has_key("_id") {
                id = Some(if part.value.starts_with(b"\"") {
                    part.value.to_vec()
                } else {
                    json_string(part.value)
                });
            }
            has_pipeline |= part.has_key("pipeline") && !matches!(part.value, br#""_none""# | br#""""#);
        }

        let index = index
            .as_deref()
            .or(default_index)
            .ok_or("the action has no _index, and the URL path names no index")?;
        let index = match previous_index {
            Some(previous) if **previous == *index => Arc::clone(previous),
            _ => index.into(),
        };
        Ok(ActionLine { action, index, id, has_pipeline })
    }
}

fn json_string(text: &[u8]) -> Vec<u8> {
    let mut json = Vec::new();
    push_json_string(&mut json, text);
    json
}

/// Strips a date suffix such as `-2026.03.01`, `_2026-03`, `-20260301` or `-2026.03.01-000001`. A year alone is kept.
fn strip_date_suffix(index: &str) -> &str {
    const SEPARATORS: [char; 3] = ['-', '.', '_'];
    let is_date = |suffix: &str| {
        let mut parts = suffix
            .split(SEPARATORS)
            .map(|part| part.bytes().all(|byte| byte.is_ascii_digit()).then_some(part));
        let Some(Some(first)) = parts.next() else { return false };
        let lengths: Option<Vec<usize>> = parts.map(|part| part.map(str::len)).take(5).collect();
        let is_month = |digits: Option<&str>| digits.is_some_and(|digits| ("01"..="12").contains(&digits));
        (first.starts_with("19") || first.starts_with("20"))
            && match (first.len(), lengths.as_deref()) {
                (4, Some([2] | [2, 2] | [2, 2, 2 | 6])) => true,
                (6 | 8 | 10, Some([] | [2 | 6])) => is_month(first.get(4..6)),
                _ => false,
            }
    };
    // A date suffix has at most 24 bytes, so only the end of a long name is searched.
    let from = index.len().saturating_sub(24).max(1);
    let mut separators = index.rmatch_indices(SEPARATORS).take_while(|(at, _)| *at >= from);
    separators
        .find(|(at, _)| index.get(at + 1..).is_some_and(is_date))
        .map_or(index, |(at, _)| index.split_at(at).0)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    /// Returns the stream and the records of each batch.
    fn batches(bulk: &BulkRequest, body: &str) -> Vec<(String, String)> {
        let lines = |batch| String::from_utf8(bulk.lines(body.as_bytes(), batch)).unwrap();
        bulk.batches.iter().enumerate().map(|(index, batch)| (batch.stream.clone(), lines(index))).collect()
    }

    #[test]
    fn a_large_body_is_divided_between_documents_and_rejects_only_a_document_that_is_too_large() {
        let item = |index, mib: usize| {
            format!("{{\"index\":{{\"_index\":\"{index}\"}}}}\n{{\"m\":\"{}\"}}\n", "x".repeat(mib << 20))
        };
        let small = [item("a", 5), item("b", 2), item("a", 5), item("a", 1)].concat();
        assert_eq!(BulkRequest::parse(small.as_bytes(), None, NOW, 1 << 20).unwrap().pieces.len(), 1);
        let body = [small, item("b", 17), item("b", 0)].concat();
        let bulk = BulkRequest::parse(body.as_bytes(), None, NOW, 1 << 20).unwrap();
        assert_eq!(bulk.pieces, [0..2, 2..3, 3..4, 4..5]);
        let found: Vec<_> = bulk.items.iter().map(|item| (item.batch, item.record.clone().ok())).collect();
        assert_eq!(found, [(0, Some(0)), (1, Some(0)), (2, Some(0)), (2, Some(1)), (3, None), (4, Some(0))]);
        let sizes: Vec<_> = batches(&bulk, &body).iter().map(|(_, lines)| lines.len() >> 20).collect();
        assert_eq!((sizes, bulk.piece_bytes_max() >> 20), (vec![5, 2, 6, 0, 0], 7));
    }

    #[test]
    fn date_math_is_resolved_for_each_item_and_an_indented_document_becomes_one_line() {
        let body = "{\"index\":{}}\n{}\n{\"index\":{\"_index\":\"<a-{then}>\"}}\n{}\n";
        let bulk = BulkRequest::parse(body.as_bytes(), Some("<a-{now/d}>"), NOW, 1 << 20).unwrap();
        assert_eq!(batches(&bulk, body)[0], ("a".into(), "{\"_index\":\"a-1970.01.01\"}\n".into()));
        assert!(bulk.items[1].record.as_ref().unwrap_err().contains("date math"));
        let indented = "{\n\"n\":\n1\n}";
        let bulk = BulkRequest::from_document(indented.as_bytes(), "a", None, NOW);
        assert_eq!(batches(&bulk, indented), [("a".into(), "{\"n\":1}\n".into())]);
    }

    #[test]
    fn an_index_loses_its_date_and_nothing_else() {
        for date in [
            "-2026.03.01",
            "_2026-03",
            "-20260301",
            ".2026.52",
            "-2026.03.01-000001",
            "-2026.03.01.09",
            "-202603",
        ] {
            assert_eq!(strip_date_suffix(&format!("beat-8.17.0{date}")), "beat-8.17.0");
        }
        for index in [
            "sales-2026",
            "2026.03.01",
            "beat-8.17.0",
            "user-20991301",
            "port-8080-01",
            "a-2026.03.x",
            "-",
            "",
        ] {
            assert_eq!(strip_date_suffix(index), index);
        }
    }

    #[test]
    fn each_action_has_an_item_and_only_a_valid_document_a_record() {
        let body = concat!(
            "{\"index\":{}}\r\n{\"a\": 1 }\r\n\n",
            "{\"delete\":{\"_id\":\"1\"}}\n",
            "{\"update\":{\"_id\":\"1\"}}\n{\"index\":{}}\n",
            "{ \"create\" : { \"_index\" : \"b-2026.03.01\", \"_id\" : 7 } }\n{ }\n",
            "{\"index\":{}}\n{\"a\":\n",
            "{\"index\":{\"pipeline\":\"redact\"}}\n{}\n",
            "{\"index\":{\"_id\":null}}\n{\"index\":{}}",
        );
        let bulk = BulkRequest::parse(body.as_bytes(), Some("a"), NOW, 1 << 20).unwrap();
        let found: Vec<_> = bulk.items.iter().map(|item| (item.batch, item.record.clone().ok())).collect();
        assert_eq!(
            found,
            [(0, Some(0)), (0, None), (0, None), (1, Some(0)), (0, None), (0, None), (0, Some(1))]
        );
        let built = batches(&bulk, body);
        let lines: Vec<_> = built.iter().map(|(stream, lines)| (&**stream, &**lines)).collect();
        assert_eq!(
            lines,
            [("a", "{\"a\": 1}\n{\"index\":{}}\n"), ("b", "{\"_id\":\"7\",\"_index\":\"b-2026.03.01\"}\n")]
        );
        assert_matches!(BulkRequest::parse(body.as_bytes(), Some("a"), NOW, 1000), Err(Error::TooLarge(_)));
    }

    #[test]
    fn blank_lines_and_keys_beside_an_action_are_passed_over() {
        let body =
            "{\"index\":{},\"attempts\":0}\n\n{\"n\":7}\n{\"index\":{}}\n\n{\"index\":{}}\n{\"n\":8}\n";
        let bulk = BulkRequest::parse(body.as_bytes(), Some("a"), NOW, 1 << 20).unwrap();
        assert_eq!(
            bulk.items.iter().map(|item| item.record.is_ok()).collect::<Vec<_>>(),
            [true, false, true]
        );
        assert_eq!(bulk.lines(body.as_bytes(), 0), b"{\"n\":7}\n{\"n\":8}\n");
    }

    #[test]
    fn a_malformed_action_line_rejects_the_request() {
        for (body, cause) in [
            ("{\"a\":1}\n", "line 1: expected an action"),
            ("\n{\"index\":{}}\n{}", "line 2: the action has no _index"),
        ] {
            assert!(
                BulkRequest::parse(body.as_bytes(), None, NOW, 1 << 20)
                    .unwrap_err()
                    .to_string()
                    .starts_with(cause),
                "{body}"
            );
        }
    }
}
