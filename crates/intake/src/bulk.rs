//! Parses Elasticsearch `_bulk` requests into one batch of records for each stream.

use std::collections::HashMap;
use std::sync::Arc;

use crate::body::push_line;
use crate::error::{Error, size};
use crate::json::one_object;
use crate::parts::entries;
use crate::text::push_text;

/// The estimated memory of an item and of its entry in the response, excluding their strings.
const ITEM_BYTES: usize = 256;

/// The maximum number of streams in one request. Each stream may have to be created, and needs its own fsync.
const STREAMS_MAX: usize = 256;

/// A parsed `_bulk` request.
#[derive(Debug, Default)]
pub struct Bulk {
    /// The records to append, grouped by stream.
    pub batches: Vec<Batch>,
    /// One item for each action, in request order.
    pub items: Vec<Item>,
    /// The estimated memory of the parsed request and of its response.
    pub bytes: usize,
    /// The index in `batches` for each stream name.
    places: HashMap<String, usize>,
}

/// The records for one stream. Empty if all of the stream's items were rejected.
#[derive(Debug, Default)]
pub struct Batch {
    /// The Elasticsearch index name without its date suffix. Not yet validated as a stream name.
    pub stream: String,
    /// The records, one per line.
    pub lines: Vec<u8>,
    records: u64,
}

/// One action of a `_bulk` request.
#[derive(Debug)]
pub struct Item {
    /// The requested operation.
    pub action: Action,
    /// The Elasticsearch index name, including any date suffix.
    pub index: Arc<str>,
    /// The client's `_id`, as a JSON string.
    pub id: Option<Vec<u8>>,
    /// The position of the item's batch in [`Bulk::batches`].
    pub batch: usize,
    /// The position of the item's record in its batch, or the reason why the item was rejected.
    pub record: Result<u64, String>,
}

/// The operation of a `_bulk` item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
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
struct Head {
    action: Action,
    index: Arc<str>,
    id: Option<Vec<u8>>,
    has_pipeline: bool,
}

impl Action {
    const ALL: [Action; 4] = [Action::Index, Action::Create, Action::Update, Action::Delete];

    /// Returns the action's name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Action::Index => "index",
            Action::Create => "create",
            Action::Update => "update",
            Action::Delete => "delete",
        }
    }
}

impl Bulk {
    /// The error message for a document that requests an ingest pipeline. Ignoring the pipeline would be unsafe,
    /// because it may be meant to redact secrets.
    pub const NO_PIPELINE: &str = "Loghold runs no ingest pipeline: send the documents without one";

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

    /// Parses the body of a `_bulk` request. `index` is the default index from the URL path.
    ///
    /// # Errors
    /// [`Error::Broken`] if an action line is malformed; [`Error::TooLarge`] if the request needs more than `bytes_max`
    /// of memory, or names too many streams.
    pub fn read(body: &[u8], index: Option<&str>, bytes_max: usize) -> Result<Bulk, Error> {
        let mut bulk = Bulk::default();
        let mut lines = (1..).zip(body.split(|byte| *byte == b'\n')).peekable();
        while let Some((number, line)) = lines.find(|(_, line): &(u64, _)| !line.trim_ascii().is_empty()) {
            let previous_index = bulk.items.last().map(|item| &item.index);
            let action_line = Head::read(line, index, previous_index)
                .map_err(|reason| Error::Broken(format!("line {number}: {reason}")))?;
            let mut is_after_blank = false;
            while lines.next_if(|(_, line)| line.trim_ascii().is_empty()).is_some() {
                is_after_blank = true;
            }
            // A blank line stands for an empty document if the next action follows it.
            let is_document = |line: &[u8]| !is_after_blank || Head::read(line, Some(""), None).is_err();
            let document =
                lines.next_if(|(_, line)| action_line.action != Action::Delete && is_document(line));
            bulk.add(action_line, document.map_or(b"", |(_, line)| line));
            if bulk.bytes > bytes_max {
                return Err(Error::TooLarge(format!(
                    "the items of the request take more than {}",
                    size(bytes_max)
                )));
            }
            if bulk.batches.len() > STREAMS_MAX {
                return Err(Error::TooLarge(format!(
                    "a request has documents for {STREAMS_MAX} streams at the most"
                )));
            }
        }
        Ok(bulk)
    }

    /// Parses the body of a single-document request.
    pub fn of_document(body: &[u8], index: &str, id: Option<&str>) -> Bulk {
        let mut bulk = Bulk::default();
        let id = id.map(|id| quoted(id.as_bytes()));
        bulk.add(Head { action: Action::Index, index: index.into(), id, has_pipeline: false }, body);
        bulk
    }

    fn add(&mut self, Head { action, index, id, has_pipeline }: Head, document: &[u8]) {
        let stream = without_date(&index);
        let batch_index = if let Some(&existing) = self.places.get(stream) {
            existing
        } else {
            self.places.insert(stream.to_owned(), self.batches.len());
            self.batches.push(Batch { stream: stream.to_owned(), ..Batch::default() });
            self.batches.len() - 1
        };
        let batch = self.batches.get_mut(batch_index).expect("every indexed batch exists");
        let len_before = batch.lines.len();
        let record = match action {
            Action::Update | Action::Delete => {
                Err(format!("a stream only grows, so it takes no {}", action.name()))
            }
            _ if has_pipeline => Err(Bulk::NO_PIPELINE.to_owned()),
            _ => match one_object(document) {
                Ok(record) => {
                    let dated_index = (stream != &*index).then(|| quoted(index.as_bytes()));
                    Ok(batch.push(
                        &record,
                        [(br#""_id":"#, id.as_deref()), (br#""_index":"#, dated_index.as_deref())],
                    ))
                }
                Err(error) => Err(format!("the document cannot be read: {error}")),
            },
        };
        let string_bytes =
            index.len() + id.as_ref().map_or(0, Vec::len) + record.as_ref().err().map_or(0, String::len);
        self.bytes += ITEM_BYTES + 2 * string_bytes + batch.lines.len() - len_before;
        self.items.push(Item { action, index, id, batch: batch_index, record });
    }
}

impl Batch {
    /// Appends a JSON object, extended by those `extra_fields` that have a value. Returns the record's position in the
    /// batch.
    fn push(&mut self, object: &[u8], extra_fields: [(&[u8], Option<&[u8]>); 2]) -> u64 {
        let start = self.lines.len();
        self.lines.extend_from_slice(object.strip_suffix(b"}").unwrap_or(object).trim_ascii_end());
        for (key, value) in extra_fields {
            if let Some(value) = value {
                if self.lines.len() > start + 1 {
                    self.lines.push(b',');
                }
                self.lines.extend_from_slice(key);
                self.lines.extend_from_slice(value);
            }
        }
        push_line(&mut self.lines, b"}");
        self.records += 1;
        self.records - 1
    }
}

impl Head {
    /// Parses an action line. Most items have the same index as the previous item, and share its allocation.
    fn read(
        line: &[u8],
        default_index: Option<&str>,
        previous_index: Option<&Arc<str>>,
    ) -> Result<Head, String> {
        let malformed = || {
            r#"expected an action such as {"index":{"_index":"logs"}}, and its document in the next line"#
                .to_owned()
        };
        let line = one_object(line).map_err(|_| malformed())?;
        // Only entries with an object count, because winston-elasticsearch adds an `attempts` number next to the action.
        let mut objects = entries(&line).filter(|entry| entry.value.starts_with(b"{"));
        let entry = objects.next().ok_or_else(malformed)?;
        if objects.next().is_some() {
            return Err(malformed());
        }
        let action = Action::ALL.into_iter().find(|action| entry.is(action.name())).ok_or_else(malformed)?;
        let mut index = None;
        let mut id = None;
        let mut has_pipeline = false;
        for part in entries(entry.value).filter(|part| part.value != b"null") {
            if part.is("_index") {
                index = Some(serde_json::from_slice::<String>(part.value).map_err(|_| "_index is no text")?);
            } else if part.is("_id") {
                id = Some(if part.value.starts_with(b"\"") {
                    part.value.to_vec()
                } else {
                    quoted(part.value)
                });
            }
            has_pipeline |= part.is("pipeline") && !matches!(part.value, br#""_none""# | br#""""#);
        }
        let index =
            index.as_deref().or(default_index).ok_or("the action has no _index, and the path names none")?;
        let index = match previous_index {
            Some(previous) if **previous == *index => Arc::clone(previous),
            _ => index.into(),
        };
        Ok(Head { action, index, id, has_pipeline })
    }
}

fn quoted(text: &[u8]) -> Vec<u8> {
    let mut json = Vec::new();
    push_text(&mut json, text);
    json
}

/// Strips a date suffix such as `-2026.03.01`, `_2026-03`, `-20260301` or `-2026.03.01-000001`. A year alone is kept.
fn without_date(index: &str) -> &str {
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
    use super::*;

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
            assert_eq!(without_date(&format!("beat-8.17.0{date}")), "beat-8.17.0");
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
            assert_eq!(without_date(index), index);
        }
    }

    #[test]
    fn each_action_has_its_item_and_only_a_sound_document_a_record() {
        let body = concat!(
            "{\"index\":{}}\r\n{\"a\": 1 }\r\n\n",
            "{\"delete\":{\"_id\":\"1\"}}\n",
            "{\"update\":{\"_id\":\"1\"}}\n{\"index\":{}}\n",
            "{ \"create\" : { \"_index\" : \"b-2026.03.01\", \"_id\" : 7 } }\n{ }\n",
            "{\"index\":{}}\n{\"a\":\n",
            "{\"index\":{\"pipeline\":\"redact\"}}\n{}\n",
            "{\"index\":{\"_id\":null}}\n{\"index\":{}}",
        );
        let bulk = Bulk::read(body.as_bytes(), Some("a"), 1 << 20).unwrap();
        let found: Vec<_> = bulk.items.iter().map(|item| (item.batch, item.record.clone().ok())).collect();
        assert_eq!(
            found,
            [(0, Some(0)), (0, None), (0, None), (1, Some(0)), (0, None), (0, None), (0, Some(1))]
        );
        let lines: Vec<_> = bulk
            .batches
            .iter()
            .map(|batch| (&*batch.stream, str::from_utf8(&batch.lines).unwrap()))
            .collect();
        assert_eq!(
            lines,
            [("a", "{\"a\": 1}\n{\"index\":{}}\n"), ("b", "{\"_id\":\"7\",\"_index\":\"b-2026.03.01\"}\n")]
        );
        assert!(matches!(Bulk::read(body.as_bytes(), Some("a"), 1000), Err(Error::TooLarge(_))));
    }

    #[test]
    fn blank_lines_and_keys_beside_an_action_are_passed_over() {
        let body =
            "{\"index\":{},\"attempts\":0}\n\n{\"n\":7}\n{\"index\":{}}\n\n{\"index\":{}}\n{\"n\":8}\n";
        let bulk = Bulk::read(body.as_bytes(), Some("a"), 1 << 20).unwrap();
        assert_eq!(
            bulk.items.iter().map(|item| item.record.is_ok()).collect::<Vec<_>>(),
            [true, false, true]
        );
        assert_eq!(bulk.batches[0].lines, b"{\"n\":7}\n{\"n\":8}\n");
    }

    #[test]
    fn a_line_that_is_no_action_refuses_the_request() {
        for (body, cause) in [
            ("{\"a\":1}\n", "line 1: expected an action"),
            ("\n{\"index\":{}}\n{}", "line 2: the action has no _index"),
        ] {
            assert!(
                Bulk::read(body.as_bytes(), None, 1 << 20).unwrap_err().to_string().starts_with(cause),
                "{body}"
            );
        }
    }
}
