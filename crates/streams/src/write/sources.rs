//! The requests that list and label a stream's sources.

use std::collections::HashMap;

use rtrans::{SourceKey, SourceLabel, SourceProgress, SourceSpan, Sources, TransId};

use crate::error::{Completion, Error};
use crate::metadata::dir::ChangeScope;
use crate::metadata::settings::LOAD_PROGRESS;
use crate::stream::{NamedStream, Stream};
use crate::write::{Change, Preconditions, WritePermit};

/// Lists how far each source, such as a file, was appended to a stream.
///
/// It changes nothing, but takes the write path: a client that skips records relies on the response as on an
/// acknowledgement. So a fenced server must not give it, and with `--ack bucket` it waits for replication.
#[derive(Clone, Copy, Debug)]
pub struct ListSources;

/// The response to [`ListSources`].
#[derive(Clone, Debug, Default)]
pub struct SourceList {
    /// The sources that the stream remembers. Those that it would evict first come first.
    pub sources: Vec<Source>,
    /// Whether the stream may have records of sources beyond those that are listed.
    pub is_incomplete: bool,
    /// Whether a recovery has lost the progress of any number of files, and no operator has dealt with that yet.
    pub is_progress_lost: bool,
    /// The consumers and Kafka groups that would get the records of a load.
    pub consumers: Vec<String>,
}

/// A source that a stream remembers.
#[derive(Clone, Debug)]
pub struct Source {
    /// What identifies it.
    pub key: SourceKey,
    /// How far it was appended.
    pub progress: SourceProgress,
    /// The id of its last appended record, if that is known.
    pub last_record: Option<TransId>,
    /// What its client has stored about it.
    pub label: Option<FileLabel>,
}

/// Where a source's file is, and what its client knows about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLabel {
    /// Empty if the file has no path.
    pub path: String,
    /// The server gives these bytes no meaning.
    pub state: Vec<u8>,
}

/// Stores the labels of sources, and creates the stream if necessary. This is a compare-and-swap: if another client has
/// changed what one of the updates expects, nothing is stored, and the response is `false`.
#[derive(Clone, Debug)]
pub struct LabelSources(pub Vec<LabelUpdate>);

/// The new label of one source.
#[derive(Clone, Debug)]
pub struct LabelUpdate {
    /// The source.
    pub key: SourceKey,
    /// Its new label.
    pub label: FileLabel,
    /// The label that the client has read.
    pub expected: Option<FileLabel>,
    /// How many labels with this path the client has read. Two loads may give one growing file different keys.
    pub expected_at_path: Option<usize>,
    /// How many first records of the source the stream has from elsewhere.
    pub inherited: u64,
    /// The source that those came from, if it is one of this stream.
    pub inherited_from: Option<SourceKey>,
}

impl Change for ListSources {
    type Response = SourceList;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(list_sources)
    }
}

fn list_sources(stream: &NamedStream) -> Result<SourceList, Error> {
    let log = stream.log().writer()?;
    let sources = log.reader().sources()?;
    log.sync()?;
    // Damage may have destroyed the progress in a batch whose records were sealed.
    let is_damaged = stream.log().damage_check(log.reader()).is_damaged()?;
    let last_spans: HashMap<SourceKey, SourceSpan> = sources.spans().map(|span| (span.key, span)).collect();
    let entry = |key| Source {
        key,
        progress: sources.progress(&key),
        // A span that was inherited, or that has other records in between, only bounds its ids.
        last_record: last_spans.get(&key).and_then(|span| span.number_of(span.last).map(|_| span.last)),
        label: sources.label(&key).and_then(FileLabel::decode),
    };
    let consumers = log.consumers()?.into_iter().map(|consumer| consumer.name);
    Ok(SourceList {
        consumers: consumers.filter(|name| !stream.is_internal_consumer(name)).collect(),
        sources: sources.oldest_first().into_iter().map(entry).collect(),
        is_incomplete: sources.is_incomplete() || is_damaged,
        is_progress_lost: stream.state.metadata().setting(LOAD_PROGRESS).is_some(),
    })
}

impl Change for LabelSources {
    type Response = bool;

    fn preconditions(&self) -> Preconditions {
        let bytes = self.0.len() * SourceLabel::BYTES_MAX;
        Preconditions { creates_stream: true, append_bytes: Some(bytes), ..Preconditions::default() }
    }

    fn validate(&self, _: Option<&Stream>) -> Result<(), Error> {
        if self
            .0
            .iter()
            .all(|update| update.label.path.len() + update.label.state.len() <= FileLabel::BYTES_MAX)
        {
            return Ok(());
        }
        Err(Error::Invalid(format!("a path and its state may have {} bytes", FileLabel::BYTES_MAX)))
    }

    async fn begin(self, permit: WritePermit) -> Result<Completion<bool>, Error> {
        let paused_loads = permit.stream()?.log().source_appender.pause().await;
        let label = move |stream: &NamedStream| {
            let _paused_loads = paused_loads;
            self.apply(stream)
        };
        permit.run_on_named(label).await
    }
}

impl LabelSources {
    fn apply(&self, stream: &NamedStream) -> Result<bool, Error> {
        let log = stream.log().writer()?;
        let sources = log.reader().sources()?;
        let mut counts: HashMap<String, usize> = HashMap::new();
        for label in sources.labels().filter_map(|(_, label)| FileLabel::decode(label)) {
            *counts.entry(label.path).or_default() += 1;
        }
        if !self.0.iter().all(|update| update.is_expected(&sources, &counts)) {
            return Ok(false);
        }
        let last = log.next_id().previous();
        let spans = self.0.iter().filter_map(|update| update.inherited_span(&sources, last?)).collect();
        // The write would have to copy all sources while this snapshot shares them.
        drop(sources);
        let labels: Vec<_> = self.0.iter().map(|update| (update.key, update.label.encode())).collect();
        log.label_sources(&labels, spans)?;
        stream.state.node.dir.mark_dirty(ChangeScope::Table(&stream.state.table));
        Ok(true)
    }
}

impl LabelUpdate {
    fn is_expected(&self, sources: &Sources, counts: &HashMap<String, usize>) -> bool {
        let current = sources.label(&self.key).and_then(FileLabel::decode);
        let at_path = counts.get(&self.label.path).copied().unwrap_or(0);
        let is_retry = current.as_ref() == Some(&self.label);
        is_retry
            || (current == self.expected
                && self.expected_at_path.is_none_or(|expected| expected == at_path)
                && self.inherited_from.is_none_or(|from| sources.progress(&from).records >= self.inherited))
    }

    /// Returns the span of the inherited records. `last` is the log's last record.
    fn inherited_span(&self, sources: &Sources, last: TransId) -> Option<SourceSpan> {
        if self.inherited == 0 {
            return None;
        }
        let earlier = sources.spans().filter(|span| Some(span.key) == self.inherited_from);
        let last = earlier.map(|span| span.last).max().unwrap_or(last);
        let key = self.key;
        let count = self.inherited;
        Some(SourceSpan { key, start: 0, count, first: TransId::FIRST, last, is_doubtful: false })
    }
}

impl FileLabel {
    /// The size limit of a path together with its state.
    pub const BYTES_MAX: usize = SourceLabel::BYTES_MAX - size_of::<u16>();

    fn encode(&self) -> Vec<u8> {
        let length = u16::try_from(self.path.len()).expect("the size of a label was validated");
        [&length.to_le_bytes(), self.path.as_bytes(), &self.state].concat()
    }

    fn decode(label: &SourceLabel) -> Option<FileLabel> {
        let (length, rest) = label.bytes.split_first_chunk()?;
        let (path, state) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
        Some(FileLabel { path: String::from_utf8(path.to_vec()).ok()?, state: state.to_vec() })
    }
}
