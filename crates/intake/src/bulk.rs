//! `Bulk`: the documents in a request of Elasticsearch's clients, as lines for each stream.

use std::collections::HashMap;
use std::sync::Arc;

use crate::body::push_line;
use crate::error::{Error, size};
use crate::json::one_object;
use crate::parts::entries;
use crate::text::push_text;

/// The memory of an item and of its part of the answer, besides their texts.
const ITEM_BYTES: usize = 256;

/// The most streams of one request. Each may have to be made, and waits for a sync of its own.
const STREAMS_MAX: usize = 256;

/// The documents of a request.
#[derive(Debug, Default)]
pub struct Bulk {
    /// What is to be appended.
    pub batches: Vec<Batch>,
    /// One for each action, in their order.
    pub items: Vec<Item>,
    /// The memory that all this takes, and its answer.
    pub bytes: usize,
    /// The places of the batches, by their streams.
    places: HashMap<String, usize>,
}

/// The records for one stream. There may be none.
#[derive(Debug, Default)]
pub struct Batch {
    /// The index without its date. It may be no valid name.
    pub stream: String,
    /// The records, each on a line.
    pub lines: Vec<u8>,
    records: u64,
}

/// One action.
#[derive(Debug)]
pub struct Item {
    /// What it asks for.
    pub action: Action,
    /// Its index, with the date.
    pub index: Arc<str>,
    /// The id that the client has chosen, as JSON.
    pub id: Option<Vec<u8>>,
    /// The place of its batch.
    pub batch: usize,
    /// The place of its record in that batch, or why it has none.
    pub record: Result<u64, String>,
}

/// What an item asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// To add a document.
    Index,
    /// The same.
    Create,
    /// To change one, which is refused.
    Update,
    /// To remove one, which is refused.
    Delete,
}

/// What the line of an action says.
struct Head {
    action: Action,
    index: Arc<str>,
    id: Option<Vec<u8>>,
    has_pipeline: bool,
}

impl Action {
    const ALL: [Action; 4] = [Action::Index, Action::Create, Action::Update, Action::Delete];

    /// Returns its name in the protocol.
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
    /// Why a document is refused that asks for an ingest pipeline. That may have been meant to remove secrets.
    pub const NO_PIPELINE: &str = "Loghold runs no ingest pipeline: send the documents without one";

    /// Returns whether the settings of a template or an index name an ingest pipeline for its documents.
    pub fn sets_pipeline(settings: &[u8]) -> bool {
        let names_one = |key: &str| {
            memchr::memmem::find_iter(settings, key).any(|at| {
                let value = settings
                    .get(at + key.len()..)
                    .and_then(|rest| rest.trim_ascii_start().strip_prefix(b":"));
                value
                    .and_then(|value| value.trim_ascii_start().strip_prefix(b"\""))
                    .is_some_and(|name| !name.starts_with(b"_none\""))
            })
        };
        names_one("default_pipeline\"") || names_one("final_pipeline\"")
    }

    /// Reads the body of `_bulk`. `index` is the one in the path.
    ///
    /// # Errors
    /// [`Error::Broken`] if the line of an action cannot be read; [`Error::TooLarge`] beyond `bytes_max` of memory.
    pub fn read(body: &[u8], index: Option<&str>, bytes_max: usize) -> Result<Bulk, Error> {
        let (mut bulk, mut lines) =
            (Bulk::default(), (1..).zip(body.split(|byte| *byte == b'\n')).peekable());
        while let Some((number, line)) = lines.find(|(_, line): &(u64, _)| !line.trim_ascii().is_empty()) {
            let last = bulk.items.last().map(|item| &item.index);
            let head = Head::read(line, index, last)
                .map_err(|why| Error::Broken(format!("line {number}: {why}")))?;
            let is_after_blank =
                std::iter::from_fn(|| lines.next_if(|(_, line)| line.trim_ascii().is_empty())).count() > 0;
            // A blank line stands for an empty document if the next action follows it.
            let is_document = |line: &[u8]| !is_after_blank || Head::read(line, Some(""), None).is_err();
            let document = lines.next_if(|(_, line)| head.action != Action::Delete && is_document(line));
            bulk.add(head, document.map_or(b"", |(_, line)| line));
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

    /// Reads the body of a request that has one document.
    pub fn of_document(body: &[u8], index: &str, id: Option<&str>) -> Bulk {
        let (mut bulk, id) = (Bulk::default(), id.map(|id| quoted(id.as_bytes())));
        bulk.add(Head { action: Action::Index, index: index.into(), id, has_pipeline: false }, body);
        bulk
    }

    fn add(&mut self, Head { action, index, id, has_pipeline }: Head, document: &[u8]) {
        let stream = without_date(&index);
        let place = self.places.get(stream).copied().unwrap_or_else(|| {
            self.places.insert(stream.to_owned(), self.batches.len());
            self.batches.push(Batch { stream: stream.to_owned(), ..Batch::default() });
            self.batches.len() - 1
        });
        let batch = self.batches.get_mut(place).expect("each place has its batch");
        let before = batch.lines.len();
        let record = match action {
            Action::Update | Action::Delete => {
                Err(format!("a stream only grows, so it takes no {}", action.name()))
            }
            _ if has_pipeline => Err(Bulk::NO_PIPELINE.to_owned()),
            _ => one_object(document).map_err(|why| format!("the document cannot be read: {why}")).map(
                |record| {
                    let dated = (stream != &*index).then(|| quoted(index.as_bytes()));
                    batch.push(&record, [(br#""_id":"#, id.as_deref()), (br#""_index":"#, dated.as_deref())])
                },
            ),
        };
        let texts =
            index.len() + id.as_ref().map_or(0, Vec::len) + record.as_ref().err().map_or(0, String::len);
        self.bytes += ITEM_BYTES + 2 * texts + batch.lines.len() - before;
        self.items.push(Item { action, index, id, batch: place, record });
    }
}

impl Batch {
    /// Adds an object with further entries, and returns its place.
    fn push(&mut self, object: &[u8], more: [(&[u8], Option<&[u8]>); 2]) -> u64 {
        let start = self.lines.len();
        self.lines.extend_from_slice(object.strip_suffix(b"}").unwrap_or(object).trim_ascii_end());
        for (key, value) in more {
            if let Some(value) = value {
                self.lines.extend((self.lines.len() > start + 1).then_some(b','));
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
    /// Most items have the index of the last one, and share its text.
    fn read(line: &[u8], of_path: Option<&str>, last: Option<&Arc<str>>) -> Result<Head, String> {
        let wrong = || {
            r#"expected an action such as {"index":{"_index":"logs"}}, and its document in the next line"#
                .to_owned()
        };
        let line = one_object(line).map_err(|_| wrong())?;
        // winston-elasticsearch counts its attempts beside the action.
        let mut all = entries(&line).filter(|entry| entry.value.starts_with(b"{"));
        let entry = all.next().filter(|_| all.next().is_none()).ok_or_else(wrong)?;
        let action = Action::ALL.into_iter().find(|action| entry.is(action.name())).ok_or_else(wrong)?;
        let (mut index, mut id, mut has_pipeline) = (None, None, false);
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
            index.as_deref().or(of_path).ok_or("the action has no _index, and the path names none")?;
        let index = last.filter(|last| ***last == *index).map_or_else(|| index.into(), Arc::clone);
        Ok(Head { action, index, id, has_pipeline })
    }
}

fn quoted(text: &[u8]) -> Vec<u8> {
    let mut json = Vec::new();
    push_text(&mut json, text);
    json
}

/// Removes an ending such as `-2026.03.01`, `_2026-03`, `-20260301` or `-2026.03.01-000001`. A year alone stays.
fn without_date(index: &str) -> &str {
    const MARKS: [char; 3] = ['-', '.', '_'];
    let is_date = |ending: &str| {
        let mut parts =
            ending.split(MARKS).map(|part| part.bytes().all(|byte| byte.is_ascii_digit()).then_some(part));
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
    // No date is longer than this, so a long name is not searched.
    let from = index.len().saturating_sub(24).max(1);
    let mut marks = index.rmatch_indices(MARKS).take_while(|(at, _)| *at >= from);
    marks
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
