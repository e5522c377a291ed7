//! *Controls*: the metadata entries that hold the state of a log, such as consumer positions and the trim point.
//!
//! Controls are written in the same batches as records, and are committed with them. Replaying them rebuilds the
//! [`LogState`]. The controls of a batch have a checksum of their own.
//!
//! A *fork* is the start of a new timeline. A *gap* is a range of ids without records: they are *lost* to corruption,
//! or were *skipped* on purpose. A *source* is an input, such as a file, whose progress the log stores.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::append_key::{AppendKey, KeyedAppend};
use crate::bytes::{crc32, on_disk, u32_at, u64_at};
use crate::consumer_name::ConsumerName;
use crate::ids::TransId;
use crate::keys::Keys;
use crate::skips::Skips;
use crate::sources::{SourceKey, SourceSpan, Sources};
use crate::timelines::{Fork, Timelines};

/// Bytes after the controls of a batch: their checksum and their length.
const TRAILER_BYTES: usize = 8;

/// The name field of a fork control whose timeline began without a rollback, as when a writer opens the log.
const OPENED: &[u8] = b"open";

/// The name field that turns a control of lost records into one of skipped ids. Versions that do not know it take the
/// ids for an accepted loss, and so report no damage.
const SKIPPED: &[u8] = b"skip";

/// How many bytes of a label fit into one control. Its name field has at most 255 bytes, and begins with the source
/// key.
const LABEL_PIECE_BYTES: usize = 215;

/// One change to the [`LogState`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    /// The position of a consumer. The generation grows with each commit, here and in the consumer's file.
    Position { name: ConsumerName, position: Position },
    /// A consumer's position in another log, committed atomically with the records that it produced from that log.
    ExternalPosition { name: ConsumerName, position: Position },
    /// All records before this one were trimmed.
    First(u64),
    /// Records up to this one cannot be rolled back; 0 for none.
    Finalized(u64),
    /// The fencing epoch: batches with a lower epoch are rejected.
    Epoch(u64),
    /// The records `first..=last` are lost.
    Lost { first: u64, last: u64 },
    /// The ids `first..=last` were skipped: they never had a record in this log.
    Skipped { first: u64, last: u64 },
    /// An append with an idempotency key.
    Keyed(KeyedAppend),
    /// A timeline began after a record, because the log was rolled back to it, or because a writer opened the
    /// log.
    Fork(Fork),
    /// Records of a source were appended.
    Source(SourceSpan),
    /// The tracked progress of sources may omit some appends.
    SourcesIncomplete,
    /// The trimmed records `first..=last` may be lost, so their sources are doubtful.
    SourcesInDoubt { first: u64, last: u64 },
    /// The bytes of a source's label from `offset` on. All pieces of a label are in one batch.
    SourceLabel { key: SourceKey, offset: u64, piece: Vec<u8>, stored_at: u64 },
}

impl Control {
    /// Returns the controls that store a label.
    pub(crate) fn of_label(key: SourceKey, bytes: &[u8], stored_at: u64) -> impl Iterator<Item = Control> {
        let pieces = (0..).step_by(LABEL_PIECE_BYTES).zip(bytes.chunks(LABEL_PIECE_BYTES));
        pieces.map(move |(offset, piece)| Control::SourceLabel {
            key,
            offset,
            piece: piece.to_vec(),
            stored_at,
        })
    }
}

on_disk! {
    /// The committed position of a consumer, with its version. The offsets are those in the consumer's position file.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Position {
        /// The last record that the consumer has processed; 0 for none.
        pub(crate) transid: u64 at 0,
        /// The version, which grows with each write. Of two positions, the one with the higher generation wins.
        pub(crate) generation: u64 at 8,
        /// The timeline on which the consumer read the record. In [`LogState`] this is always the current timeline,
        /// so controls do not store it.
        pub(crate) timeline: u64 at 16,
        /// A tombstone: the consumer was removed. A later consumer of this name starts at the first record, with a
        /// higher generation.
        pub(crate) is_removed: bool at 24,
    }
}

impl Position {
    /// Rebases the position onto the current timeline. If its record was rolled back, it moves back to the last
    /// record that was kept.
    pub(crate) fn rebased(self, timelines: &Timelines) -> Position {
        let transid =
            timelines.rolled_back_to(self.timeline).map_or(self.transid, |after| self.transid.min(after));
        // A timeline that is ahead of all known ones is kept: it shows that the log was restored from an older backup.
        let timeline = if timelines.is_ahead(self.timeline) { self.timeline } else { timelines.current() };
        Position { transid, timeline, ..self }
    }
}

/// The metadata of a log: the result of applying all its controls in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    pub(crate) positions: BTreeMap<ConsumerName, Position>,
    pub(crate) external_positions: BTreeMap<ConsumerName, Position>,
    pub(crate) first: u64,
    pub(crate) finalized: u64,
    pub(crate) epoch: u64,
    /// The known gaps, each as its first and last id: accepted losses, and skipped ids.
    pub(crate) lost: Vec<(u64, u64)>,
    /// Those ids of `lost` that were skipped.
    pub(crate) skips: Skips,
    pub(crate) timelines: Timelines,
    pub(crate) keys: Keys,
    pub(crate) sources: Sources,
}

impl LogState {
    pub(crate) fn apply(&mut self, control: &Control) {
        match control {
            Control::Position { name, position } => {
                let timeline = self.timelines.current();
                keep_newer_position(&mut self.positions, name, Position { timeline, ..*position });
            }
            Control::ExternalPosition { name, position } => {
                keep_newer_position(&mut self.external_positions, name, *position);
            }
            Control::First(first) => self.first = self.first.max(*first),
            Control::Finalized(id) => self.finalized = self.finalized.max(*id),
            Control::Epoch(epoch) => self.epoch = self.epoch.max(*epoch),
            Control::Lost { first, last } => self.add_gap(*first, *last),
            Control::Skipped { first, last } => {
                self.add_gap(*first, *last);
                self.skips.add(*first..last.saturating_add(1));
            }

            Control::Keyed(append) => self.keys.add(*append),
            Control::Source(span) => self.sources.add(*span),
            Control::SourcesIncomplete => self.sources.mark_incomplete(),
            Control::SourcesInDoubt { first, last } => self.sources.mark_range_doubtful(*first, *last),
            Control::SourceLabel { key, offset, piece, stored_at } => {
                self.sources.add_to_label(*key, *offset, piece, *stored_at);
            }

            Control::Fork(fork) => {
                if fork.is_rollback && !self.timelines.has(fork.timeline) {
                    self.roll_back(fork.after);
                }
                self.timelines.add(*fork);
                for position in self.positions.values_mut() {
                    *position = position.rebased(&self.timelines);
                }
            }
        }
    }

    fn add_gap(&mut self, first: u64, last: u64) {
        if !self.lost.contains(&(first, last)) {
            self.lost.push((first, last));
            self.sources.mark_range_doubtful(first, last);
        }
    }

    /// Drops the state that refers to ids after `after`, because those ids will be reused.
    fn roll_back(&mut self, after: u64) {
        self.keys.roll_back(after);
        self.sources.roll_back(after);
        self.first = self.first.min(after.saturating_add(1));
        self.finalized = self.finalized.min(after);
        self.skips.truncate(after.saturating_add(1));
        self.lost.retain(|(first, last)| *first <= after || *last <= after);
        for (_, last) in &mut self.lost {
            *last = after.min(*last);
        }
    }

    /// Returns true if all untrimmed records in `first..upto` are in known gaps. The range is empty for corruption that
    /// affected no record.
    pub(crate) fn is_marked_lost(&self, first: u64, upto: u64) -> bool {
        let gaps = self.lost.iter().map(|(from, last)| *from..last.saturating_add(1));
        if first >= upto {
            return gaps.clone().any(|gap| gap.start <= first && gap.end >= upto);
        }
        // One corruption may span several gaps.
        let mut first_unmarked = first.max(self.first);
        while let Some(gap) = gaps.clone().find(|gap| first_unmarked < upto && gap.contains(&first_unmarked))
        {
            first_unmarked = gap.end;
        }
        first_unmarked >= upto
    }

    /// Returns true if the known gap `first..=last` consists of skipped ids.
    pub(crate) fn is_skipped(&self, first: u64, last: u64) -> bool {
        first <= last && self.skips.first_from(first) > last
    }

    /// Returns the ranges of records that the log lacks because the ids `unreadable` cannot be read from a file. Later
    /// files supersede that file from `end` on. Corruption that affected no record is one empty range.
    pub(crate) fn missing_records(&self, unreadable: Range<u64>, end: u64) -> Vec<Range<u64>> {
        if unreadable.is_empty() && unreadable.start <= end {
            return vec![unreadable];
        }
        self.skips.runs(unreadable.start..unreadable.end.min(end)).collect()
    }

    /// Prepares new positions for writing. Rebases each consumer's position onto the current timeline, and gives
    /// every position a higher generation than the stored one, so that it wins.
    pub(crate) fn adjust(&self, controls: &mut [Control]) {
        for control in controls {
            let (positions, name, position) = match control {
                Control::Position { name, position } => {
                    *position = position.rebased(&self.timelines);
                    (&self.positions, name, position)
                }
                Control::ExternalPosition { name, position } => (&self.external_positions, name, position),
                _ => continue,
            };
            let stored = positions.get(name).map_or(0, |stored| stored.generation);
            position.generation = position.generation.max(stored.saturating_add(1));
        }
    }

    /// Returns a snapshot of the state as controls. Each data file begins with one, so that earlier files can be
    /// deleted.
    pub(crate) fn controls(&self) -> Vec<Control> {
        let copy = |(name, position): (&ConsumerName, &Position)| (name.clone(), *position);
        let positions = self.positions.iter().map(copy);
        let positions = positions.map(|(name, position)| Control::Position { name, position });
        let external_positions = self.external_positions.iter().map(copy);
        let external_positions =
            external_positions.map(|(name, position)| Control::ExternalPosition { name, position });

        let marks =
            [Control::First(self.first), Control::Finalized(self.finalized), Control::Epoch(self.epoch)];
        let lost = self.lost.iter().filter_map(|(first, last)| self.control_of_gap(*first, *last));
        let forks = self.timelines.forks.iter().map(|fork| Control::Fork(*fork));
        let keys = self.keys.all().into_iter().map(Control::Keyed);

        // Sources come last, so that no rollback or loss is applied to them a second time.
        let labels = self.sources.labels();
        let labels = labels.flat_map(|(key, label)| Control::of_label(key, &label.bytes, label.stored_at));
        let sources = self.sources.spans().map(Control::Source).chain(labels);
        let sources = sources.chain(self.sources.is_incomplete().then_some(Control::SourcesIncomplete));
        forks
            .chain(positions)
            .chain(external_positions)
            .chain(marks)
            .chain(lost)
            .chain(keys)
            .chain(sources)
            .collect()
    }

    /// Returns the part of the snapshot that has the timelines and the consumers' positions.
    pub(crate) fn marks(&self) -> Vec<Control> {
        let is_mark = |control: &Control| matches!(control, Control::Position { .. } | Control::Fork(_));
        self.controls().into_iter().filter(is_mark).collect()
    }

    /// Returns the control that stores a known gap, or `None` if a trim has made it obsolete. A skip stays as long as the
    /// record after it, so that a consumer which waits before the skip knows that the trim took nothing from it.
    fn control_of_gap(&self, first: u64, last: u64) -> Option<Control> {
        if self.is_skipped(first, last) {
            return (self.skips.first_from(first) >= self.first).then_some(Control::Skipped { first, last });
        }
        (last >= self.first).then_some(Control::Lost { first, last })
    }
}

/// Keeps the position with the higher generation.
fn keep_newer_position(
    positions: &mut BTreeMap<ConsumerName, Position>,
    name: &ConsumerName,
    position: Position,
) {
    let stored = positions.entry(name.clone()).or_default();
    if position.generation >= stored.generation {
        *stored = position;
    }
}

/// Returns how many bytes [`encode`] appends for these controls.
pub(crate) fn len_of(controls: &[Control]) -> usize {
    let mut bytes = Vec::new();
    encode(controls, &mut bytes);
    bytes.len()
}

/// Appends the controls with their checksum and length. If there are none, nothing is appended.
pub(crate) fn encode(controls: &[Control], buffer: &mut Vec<u8>) {
    if controls.is_empty() {
        return;
    }

    let start = buffer.len();
    for control in controls {
        let (kind, name, numbers) = parts_of(control);
        buffer.push(kind);
        buffer.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
        buffer.extend_from_slice(&name);
        buffer.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    }

    let controls = buffer.get(start..).unwrap_or_default();
    let crc = crc32(controls);
    let len = u32::try_from(controls.len()).expect("they fit into a batch");
    buffer.extend_from_slice(&crc.to_le_bytes());
    buffer.extend_from_slice(&len.to_le_bytes());
}

/// Returns the stored fields of a control: its kind, its name, and its two integers.
fn parts_of(control: &Control) -> (u8, Cow<'_, [u8]>, [u64; 2]) {
    let (kind, name, numbers): (u8, &[u8], _) = match control {
        Control::Position { name, position } => {
            (1, name.as_str().as_bytes(), [position.transid, position.generation])
        }
        Control::ExternalPosition { name, position } => {
            (6, name.as_str().as_bytes(), [position.transid, position.generation])
        }
        Control::First(first) => (2, &[], [*first, 0]),
        Control::Finalized(id) => (3, &[], [*id, 0]),
        Control::Epoch(epoch) => (4, &[], [*epoch, 0]),
        Control::Lost { first, last } => (5, &[], [*first, *last]),
        Control::Skipped { first, last } => (5, SKIPPED, [*first, *last]),
        Control::Keyed(KeyedAppend { key, first, count }) => {
            (8, &key.key, [first.get(), u64::from(*count) << 32 | u64::from(key.digest)])
        }
        Control::Fork(fork) => (7, if fork.is_rollback { b"" } else { OPENED }, [fork.timeline, fork.after]),
        Control::Source(SourceSpan { key, start, count, first, last, is_doubtful }) => {
            let name: [&[u8]; 4] =
                [&key.0, &start.to_le_bytes(), &count.to_le_bytes(), &[u8::from(*is_doubtful)]];
            return (9, name.concat().into(), [first.get(), last.get()]);
        }
        Control::SourcesIncomplete => (10, &[], [0, 0]),
        Control::SourcesInDoubt { first, last } => (11, &[], [*first, *last]),
        Control::SourceLabel { key, offset, piece, stored_at } => {
            return (12, [key.0.as_slice(), piece].concat().into(), [*offset, *stored_at]);
        }
    };
    (kind, name.into(), numbers)
}

/// Splits the controls off the end of a batch's body. Returns the rest of the body and the controls, or
/// `None` if the controls are corrupt.
///
/// A control of an unknown kind is skipped, because its length is always known.
pub(crate) fn decode(body: &[u8]) -> Option<(&[u8], Vec<Control>)> {
    let (rest, trailer) = body.split_at_checked(body.len().checked_sub(TRAILER_BYTES)?)?;
    let crc = u32_at(trailer, 0)?;
    let len = u32_at(trailer, 4)?;
    let (rest, mut bytes) = rest.split_at_checked(rest.len().checked_sub(len as usize)?)?;
    if crc32(bytes) != crc {
        return None;
    }

    let mut controls = Vec::new();
    while !bytes.is_empty() {
        let ([kind, name_len], rest) = bytes.split_first_chunk()?;
        let (name, numbers) = rest.split_at_checked(usize::from(*name_len))?;
        let first_number = u64_at(numbers, 0)?;
        let second_number = u64_at(numbers, 8)?;
        bytes = numbers.get(16..)?;
        controls.extend(decode_one(*kind, name, first_number, second_number));
    }
    Some((rest, controls))
}

fn decode_one(kind: u8, name: &[u8], first_number: u64, second_number: u64) -> Option<Control> {
    match kind {
        1 | 6 => {
            let name = ConsumerName::new(std::str::from_utf8(name).ok()?).ok()?;
            let position =
                Position { transid: first_number, generation: second_number, ..Position::default() };
            Some(if kind == 1 {
                Control::Position { name, position }
            } else {
                Control::ExternalPosition { name, position }
            })
        }
        2 => Some(Control::First(first_number)),
        3 => Some(Control::Finalized(first_number)),
        4 => Some(Control::Epoch(first_number)),
        5 if name == SKIPPED => Some(Control::Skipped { first: first_number, last: second_number }),
        5 => Some(Control::Lost { first: first_number, last: second_number }),
        7 => Some(Control::Fork(Fork {
            timeline: first_number,
            after: second_number,
            is_rollback: name != OPENED,
        })),

        8 => {
            let key = AppendKey { key: name.try_into().ok()?, digest: low_half(second_number) };
            Some(Control::Keyed(KeyedAppend {
                key,
                first: TransId::new(first_number)?,
                count: low_half(second_number >> 32),
            }))
        }
        9 => {
            let (key, rest) = name.split_first_chunk()?;
            Some(Control::Source(SourceSpan {
                key: SourceKey(*key),
                start: u64_at(rest, 0)?,
                count: u64_at(rest, 8)?,
                first: TransId::new(first_number)?,
                last: TransId::new(second_number)?,
                is_doubtful: *rest.get(16)? != 0,
            }))
        }
        10 => Some(Control::SourcesIncomplete),
        11 => Some(Control::SourcesInDoubt { first: first_number, last: second_number }),
        12 => {
            let (key, piece) = name.split_first_chunk()?;
            Some(Control::SourceLabel {
                key: SourceKey(*key),
                offset: first_number,
                piece: piece.to_vec(),
                stored_at: second_number,
            })
        }
        _ => None,
    }
}

fn low_half(number: u64) -> u32 {
    u32::try_from(number & u64::from(u32::MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(transid: u64, generation: u64) -> Position {
        Position { transid, generation, ..Position::default() }
    }

    fn some() -> Vec<Control> {
        let name = ConsumerName::new("sealer").unwrap();
        vec![
            Control::Position { name, position: of(5, 2) },
            Control::First(3),
            Control::Fork(Fork { timeline: 9, after: 6, is_rollback: true }),
            Control::Fork(Fork { timeline: 10, after: 6, is_rollback: false }),
            Control::Lost { first: 7, last: 9 },
            Control::Skipped { first: 11, last: 19 },
            Control::Keyed(KeyedAppend {
                key: AppendKey { key: [8; 16], digest: u32::MAX },
                first: TransId::FIRST,
                count: 3,
            }),
            Control::Source(a_span()),
            Control::SourcesIncomplete,
            Control::SourcesInDoubt { first: 1, last: 1 },
            Control::SourceLabel { key: SourceKey([7; 40]), offset: 0, piece: vec![1; 215], stored_at: 3 },
        ]
    }

    fn a_span() -> SourceSpan {
        let first = TransId::FIRST;
        let last = TransId::new(3).unwrap();
        SourceSpan { key: SourceKey([7; 40]), start: 4, count: 2, first, last, is_doubtful: true }
    }

    #[test]
    fn a_source_has_the_documented_bytes() {
        let mut bytes = Vec::new();
        encode(&[Control::Source(a_span())], &mut bytes);
        let [start, count, first, last] = [4_u64, 2, 1, 3].map(u64::to_le_bytes);
        let fields: [&[u8]; 7] = [&[9, 57], &[7; 40], &start, &count, &[1], &first, &last];
        assert_eq!(bytes[..bytes.len() - TRAILER_BYTES], fields.concat());
    }

    #[test]
    fn a_skip_has_the_documented_bytes() {
        let mut bytes = Vec::new();
        encode(&[Control::Skipped { first: 4, last: 9 }], &mut bytes);
        let fields: [&[u8]; 4] = [&[5, 4], b"skip", &4_u64.to_le_bytes(), &9_u64.to_le_bytes()];
        assert_eq!(bytes[..bytes.len() - TRAILER_BYTES], fields.concat());
    }

    #[test]
    fn controls_are_read_back_from_after_the_frames() {
        let mut body = b"frames".to_vec();
        encode(&some(), &mut body);
        assert_eq!((body.len(), len_of(&[])), (6 + len_of(&some()), 0));
        let (rest, controls) = decode(&body).unwrap();
        assert_eq!((rest, controls), (b"frames".as_slice(), some()));
    }

    #[test]
    fn every_flipped_bit_of_controls_is_found() {
        let mut body = Vec::new();
        encode(&some(), &mut body);
        for bit in 0..body.len() * 8 {
            body[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&body), None, "bit {bit}");
            body[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn the_state_is_rebuilt_from_its_own_controls() {
        let mut state = LogState::default();
        for control in some() {
            state.apply(&control);
        }
        let mut again = LogState::default();
        for control in state.controls() {
            again.apply(&control);
        }
        assert_eq!(again, state);
    }

    #[test]
    fn an_older_position_does_not_take_the_place_of_a_later_one() {
        let mut state = LogState::default();
        let name = ConsumerName::new("a").unwrap();
        for (transid, generation) in [(5, 2), (9, 1), (4, 3)] {
            state.apply(&Control::Position { name: name.clone(), position: of(transid, generation) });
        }
        assert_eq!(state.positions[&name], of(4, 3));
    }

    #[test]
    fn a_rollback_sets_back_what_is_known_and_what_comes_to_light_later() {
        let names = ["known", "late", "new"].map(|name| ConsumerName::new(name).unwrap());
        let mut state = LogState::default();
        state.apply(&Control::Position { name: names[0].clone(), position: of(10, 4) });
        state.apply(&Control::Fork(Fork { timeline: 7, after: 5, is_rollback: true }));
        assert_eq!(state.positions[&names[0]], Position { timeline: 7, ..of(5, 4) });
        let on = |timeline| Position { timeline, ..of(9, 1) };
        let mut controls = [(1, 0), (2, 7)]
            .map(|(name, timeline)| Control::Position { name: names[name].clone(), position: on(timeline) });
        state.adjust(&mut controls);
        for control in &controls {
            state.apply(control);
        }
        assert_eq!([&names[1], &names[2]].map(|name| state.positions[name].transid), [5, 9]);
    }
}
