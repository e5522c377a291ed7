//! `View`: what the readers of a stream's log and table see at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rtrans::{RecordRef, TransId};
use sealer::Envelope;

use crate::simulation::machine::World;
use crate::{Error, NamedStream, ReadSpec, StartPosition};

/// Records by their uid, a number that the client puts into each one.
pub(super) type Records = BTreeMap<u64, Record>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) id: u64,
    pub(super) partition: u32,
    /// Only Kafka records in a topic with several partitions store their offset.
    pub(super) offset: Option<u64>,
    pub(super) key: Option<String>,
    pub(super) is_tombstone: bool,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct View {
    /// What Kafka clients get: the base, and the log after it.
    pub(super) log: Records,
    /// What the log itself has.
    pub(super) physical: Records,
    /// The ids that other consumers get.
    pub(super) tailed: BTreeSet<u64>,
    /// The id after the last record that was merged into the base.
    pub(super) base_end: u64,
    /// The offset under which Kafka clients get each uid of the log.
    pub(super) offsets: BTreeMap<u64, u64>,
    pub(super) table: Records,
    /// The uids of the rows with a value in the column `secret`.
    pub(super) secrets: BTreeSet<u64>,
    /// The column `fee` of each row that has it, without trailing zeros.
    pub(super) fees: BTreeMap<u64, String>,
    /// The column `_appended_at`, in a form that sorts by time.
    pub(super) times: BTreeMap<u64, String>,
    pub(super) first_in_log: u64,
    pub(super) last_sealed: u64,
}

impl View {
    pub(super) fn of(world: &World, stream: &NamedStream) -> View {
        let mut view = read_log(stream);
        view.tailed = tail(stream);
        for record in view.log.values() {
            assert!(view.tailed.contains(&record.id), "only Kafka clients get {record:?}");
        }
        // A snapshot may lack the newest chunks until the next poll.
        stream.outputs()[0].refresh().expect("the table cannot be loaded");
        view.last_sealed = world.block_on(stream.snapshot()).unwrap().last_sealed();
        let table = world.block_on(stream.newest_rows(usize::MAX)).unwrap();
        for row in &table.rows {
            let cell = |name| row[table.columns.iter().position(|column| column == name)?].as_deref();
            let number = |name| cell(name).map(first_number);
            let id = number("_record").unwrap();
            let uid = number("uid").or_else(|| number("_headers")).unwrap();
            let record = Record {
                id,
                partition: number("_partition").unwrap_or(0).try_into().unwrap(),
                offset: number("_offset"),
                key: cell("_key").map(str::to_owned),
                is_tombstone: cell("_tombstone") == Some("true"),
            };
            assert_eq!(view.table.insert(uid, record), None, "uid {uid} has two rows: {id} and another");
            view.fees.extend(cell("fee").map(|fee| (uid, fee.trim_end_matches('0').to_owned())));
            view.times.insert(uid, cell("_appended_at").unwrap().trim_end_matches('Z').to_owned());
            if cell("secret").is_some() {
                view.secrets.insert(uid);
            }
        }
        view.assert_ordered();
        view
    }

    fn assert_ordered(&self) {
        let mut last_id = 0;
        let mut last_offsets = BTreeMap::new();
        for (uid, row) in in_order(&self.table) {
            assert!(last_id < row.id, "two rows have the id {last_id}");
            last_id = row.id;
            if let Some(offset) = row.offset.or_else(|| self.offsets.get(&uid).copied()) {
                let last = last_offsets.insert(row.partition, offset);
                assert!(last < Some(offset), "uid {uid} has the offset {offset} after {last:?}: {row:?}");
            }
        }
    }
}

/// Reads the whole log as a consumer would. Nothing else in this simulation reads records from a log.
fn read_log(stream: &NamedStream) -> View {
    let topic = stream.topic().unwrap();
    let erased = stream.unreadable_records().unwrap();
    let gaps = topic.log.gaps().unwrap();
    let mut view = View { first_in_log: topic.ids().start.get(), ..View::default() };
    let ids = (topic.ids().start.get()..topic.ids().end.get()).filter_map(TransId::new);
    for id in ids.filter(|id| !erased.is_erased(*id)) {
        let is_lost = gaps.iter().any(|(first, last)| (*first..=*last).contains(&id));
        let stored = match topic.log.read(id) {
            Err(rtrans::Error::Corrupt(_)) if is_lost => continue,
            Ok(None) if topic.log.first_from(id) != id => continue,
            read => read.unwrap().unwrap(),
        };
        let (uid, record) =
            parse(RecordRef { id, type_no: stored.type_no, appended_at: None, bytes: &stored.bytes });
        let offset = record.offset.unwrap_or_else(|| topic.entry_at(id).unwrap().offset(0));
        view.offsets.insert(uid, offset);
        // The model knows which records may be before the start of their partition.
        let range = topic.offsets(record.partition);
        if offset < range.start && stream.state.metadata().start_offsets.is_some() {
            continue;
        }
        assert!(range.contains(&offset), "no fetch reaches {record:?}");
        assert_eq!(
            view.physical.insert(uid, record),
            None,
            "uid {uid} is twice in the log: as {id} and before"
        );
    }

    view.log = view.physical.clone();
    let Some(base) = &topic.base else { return view };
    view.base_end = base.end().get();
    view.log.retain(|_, record| record.id >= view.base_end);
    for (uid, record) in &view.log {
        assert!(view.offsets[uid] >= base.offsets(record.partition).end, "the base hides {record:?}");
    }
    for segment in base.segments() {
        for kept in base.read(segment).unwrap().iter().filter(|kept| !erased.is_erased(kept.record.id)) {
            let (uid, record) = parse(kept.record);
            assert!(view.offsets.insert(uid, kept.offset).is_none_or(|in_log| in_log == kept.offset));
            if kept.offset < topic.deleted_before(kept.partition) {
                continue;
            }
            assert!(topic.offsets(kept.partition).contains(&kept.offset), "no fetch reaches {record:?}");
            assert_eq!(view.log.insert(uid, record), None, "uid {uid} is in the base and after it");
        }
    }
    view
}

fn tail(stream: &NamedStream) -> BTreeSet<u64> {
    let (mut reader, _) =
        stream.read(&ReadSpec { after: None, consumer: None, start: StartPosition::First }).unwrap();
    let mut ids = BTreeSet::new();
    loop {
        match reader.next_announced(Duration::ZERO, &mut |_| {}) {
            Ok(Some(record)) => assert!(ids.insert(record.id.get()), "record {} is read twice", record.id),
            Ok(None) => return ids,
            Err(Error::Log(rtrans::Error::Corrupt(_))) => {}
            Err(error) => panic!("a consumer fails: {error}"),
        }
    }
}

/// Returns a record's uid with the record.
fn parse(stored: RecordRef<'_>) -> (u64, Record) {
    let envelope = Envelope::read(stored.type_no, stored.bytes);
    let value = envelope.as_ref().map_or(Some(stored.bytes), |envelope| envelope.value);
    let Envelope { key, headers, stamp, .. } = envelope.unwrap_or_default();
    let uid = first_number(str::from_utf8(value.or_else(|| headers[0].1).unwrap()).unwrap());
    let record = Record {
        id: stored.id.get(),
        partition: stamp.map_or(0, |stamp| stamp.partition),
        offset: stamp.map(|stamp| stamp.offset(stored.id.get())),
        key: key.map(|key| String::from_utf8_lossy(key).into_owned()),
        is_tombstone: value.is_none(),
    };
    (uid, record)
}

/// A record has no number but its uid, so this finds it in any spelling.
fn first_number(text: &str) -> u64 {
    text.split(|character: char| !character.is_ascii_digit()).find_map(|digits| digits.parse().ok()).unwrap()
}

pub(super) fn in_order(records: &Records) -> Vec<(u64, &Record)> {
    let mut ordered: Vec<_> = records.iter().map(|(uid, record)| (*uid, record)).collect();
    ordered.sort_by_key(|(_, record)| record.id);
    ordered
}

/// Lists records as `id=uid`. Of a run in which both are consecutive, lists only the ends.
pub(super) fn list(records: &Records) -> String {
    let pairs: Vec<_> = in_order(records).into_iter().map(|(uid, record)| [record.id, uid]).collect();
    let show = |[id, uid]: [u64; 2]| format!("{id}={uid}");
    let runs = pairs.chunk_by(|one, next| one.map(|number| number + 1) == *next).map(|run| match *run {
        [first, .., last] => format!("{}..{}", show(first), show(last)),
        _ => show(run[0]),
    });
    runs.collect::<Vec<_>>().join(" ")
}
