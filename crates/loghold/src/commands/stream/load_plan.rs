//! Decides which records of each file `loghold append` sends, from the progress that the stream remembers, and tells
//! the user about each file that the stream already knows.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use quantity::counted;
use rtrans::{SourceProgress, Sources};
use streams::{LoadMode, SourcePart};

use crate::commands::log::meter::ProgressMeter;
use crate::commands::stream::client::ApiClient;
use crate::commands::stream::file_identity::{FileKey, KnownFiles, Prefix, options_digest};
use crate::commands::stream::input_files::{list_names, note_names};
use crate::commands::stream::inputs::Input;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::reports::sources::SourcesReport;
use crate::terminal::notes::Notes;

/// What to send of each input, in the order of the inputs.
#[derive(Clone, Debug, Default)]
pub(super) struct LoadPlan {
    steps: Vec<Step>,
    /// The records that `--resume` leaves out, because the stream has them.
    pub(super) skipped: u64,
    /// The files that `--resume` leaves out, because it cannot tell which of their records are missing.
    unclear: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Send all records, and store no progress: the input is a pipe, or the stream cannot store it.
    Untracked,
    /// Send the records from `part.start` on.
    Send(FileKey, SourcePart),
    Skip,
}

/// What a stream has of one file.
#[derive(Clone, Copy, Debug)]
enum History {
    New,
    /// The file is new, but begins like a known one.
    Changed,
    /// The stream has these first records. `earlier` is the shorter version of the file that they came from, with the
    /// number of records that both share.
    Known {
        records: u64,
        earlier: Option<(FileKey, u64)>,
        has_cut_line: bool,
    },
    /// The stream has the content, but other options split it into other records.
    ReadDifferently,
    /// The stream has the bytes with other partition values. The file was moved, or is named by another path, or is new.
    OtherPartition,
    /// The stream may have lost records of the file.
    Doubtful,
}

/// The files that each note names.
#[derive(Debug, Default)]
struct Findings {
    new: Vec<String>,
    complete: Vec<String>,
    partial: Vec<String>,
    cut_lines: Vec<String>,
    changed: Vec<String>,
    copies: Vec<String>,
    read_differently: Vec<String>,
    other_partitions: Vec<String>,
    doubtful: Vec<String>,
}

impl LoadPlan {
    /// Hashes the files, and compares them with the `known` ones. Without those, no progress is stored.
    pub(super) fn new(
        inputs: &[Input],
        known: Option<&KnownFiles>,
        resumes: bool,
        notes: &Notes,
    ) -> CommandResult<LoadPlan> {
        let mut plan = LoadPlan { steps: vec![Step::Untracked; inputs.len()], ..LoadPlan::default() };
        let Some(known) = known else { return Ok(plan) };
        let files = identify(inputs, known, notes)?;
        // A known file stands for only one file of a command, so that a resumed load ends like an uninterrupted one.
        let mut claimed: BTreeSet<FileKey> = files.iter().flatten().map(|(key, _)| *key).collect();
        let mut findings = Findings::default();
        for ((input, file), step) in inputs.iter().zip(&files).zip(&mut plan.steps) {
            let Some((key, prefixes)) = file else { continue };
            let history = History::of(key, prefixes, input.splits_lines(), known, &mut claimed);
            findings.add(&input.name(), key, history);
            let part = |mode, start| SourcePart { key: key.encode(), start, count: 0, mode, earlier: None };
            *step = match history {
                History::New | History::Changed if resumes => Step::Send(*key, part(LoadMode::Resume, 0)),
                History::New | History::Changed => Step::Send(*key, part(LoadMode::First, 0)),
                History::OtherPartition if !resumes => Step::Send(*key, part(LoadMode::First, 0)),
                _ if !resumes => Step::Send(*key, part(LoadMode::Again, 0)),
                History::Known { records, earlier, .. } => {
                    plan.skipped += records;
                    let earlier = earlier.map(|(key, shared)| (key.encode(), shared));
                    let rest = SourcePart { earlier, ..part(LoadMode::Resume, records) };
                    if records < key.records { Step::Send(*key, rest) } else { Step::Skip }
                }
                History::ReadDifferently | History::OtherPartition | History::Doubtful => {
                    plan.unclear.push(input.name());
                    Step::Skip
                }
            };
        }
        findings.print(resumes, notes);
        if resumes && known.is_incomplete && plan.steps.iter().any(|step| matches!(step, Step::Send(..))) {
            notes.print_line(
                "warning: the stream may contain records from files that it no longer tracks, and these \
                 would be duplicated: its log was corrupt or is older than its table, or it has received \
                 too many files",
            );
        }
        Ok(plan)
    }

    /// Returns whether `--resume` could continue this load.
    pub(super) fn is_resumable(&self) -> bool {
        !self.steps.iter().any(|step| matches!(step, Step::Untracked))
    }

    /// Calls `on_record` with each record to send of the input at `index`, and with a part that has only this record.
    pub(super) fn read(
        &self,
        (index, input): (usize, &Input),
        notes: &Notes,
        bytes_read: &Cell<u64>,
        mut on_record: impl FnMut(&[u8], Option<SourcePart>),
    ) -> CommandResult<()> {
        let (key, part) = match self.steps.get(index) {
            Some(Step::Send(key, part)) => (key, part),
            Some(Step::Skip) => {
                bytes_read.set(bytes_read.get() + input.bytes().unwrap_or(0));
                return Ok(());
            }
            Some(Step::Untracked) | None => {
                return input.read(notes, bytes_read, |record| on_record(record, None));
            }
        };
        input.ensure_unchanged()?;
        let mut number = 0;
        input.read(notes, bytes_read, |record| {
            if (part.start..key.records).contains(&number) {
                on_record(record, Some(SourcePart { start: number, count: 1, ..*part }));
            }
            number += 1;
        })?;
        if number == key.records { Ok(()) } else { Err(input.changed_error()) }
    }

    /// Returns whether the records of several files are sent. The server notices a gap within one file, but not that an
    /// earlier file has lost its end.
    pub(super) fn needs_final_check(&self) -> bool {
        self.steps.iter().filter(|step| matches!(step, Step::Send(..))).count() > 1
    }

    /// Fails if the stream lacks acknowledged records after the load, as after a failover with `--ack disk`.
    pub(super) fn ensure_stored(&self, known: &KnownFiles) -> CommandResult<()> {
        let may_be_evicted = known.len() >= Sources::REMEMBERED;
        let is_stored = |step: &Step| match step {
            Step::Send(key, _) if key.records > 0 => {
                known.progress(key).map_or(may_be_evicted, |progress| progress.records >= key.records)
            }
            _ => true,
        };
        if self.steps.iter().all(is_stored) {
            return Ok(());
        }
        Err(CommandError::new(Exit::Incomplete, "the stream has lost acknowledged records during the load"))
    }

    /// Fails if files were left out whose progress is unclear.
    pub(super) fn ensure_clear(&self, notes: &Notes) -> CommandResult<()> {
        if self.unclear.is_empty() {
            return Ok(());
        }
        let message = format!(
            "cannot determine which records of {} are missing, so none of them were sent",
            list_names(notes, &self.unclear)
        );
        Err(CommandError::new(Exit::Incomplete, message).hint(
            "use the same options and key=value directories as in the first run, or append the file \
             without --resume, which duplicates the records that the stream still has",
        ))
    }
}

/// Returns the files that a stream remembers, or `None` if this load cannot store its progress. That is an error if it
/// `resumes`.
pub(super) async fn fetch_known(
    client: &ApiClient,
    stream: &str,
    inputs: &[Input],
    resumes: bool,
) -> CommandResult<Option<KnownFiles>> {
    if resumes && let Some(pipe) = inputs.iter().find(|input| input.bytes().is_none()) {
        return Err(CommandError::usage(format!("--resume needs files, and {} is a pipe", pipe.name()))
            .hint(
                "a pipe cannot be identified before it is read: save the data to a file, which may be \
                 compressed",
            ));
    }
    if inputs.len() > Sources::REMEMBERED {
        let reason = format!("a stream tracks at most {}", counted(Sources::REMEMBERED, "file"));
        if resumes {
            return Err(CommandError::usage(format!("{reason}, and this load has {}", inputs.len()))
                .hint("load them in several commands, and finish each before the next"));
        }
        client.notes.note(&format!("{reason}, so this load cannot be resumed"));
        return Ok(None);
    }
    if inputs.iter().all(|input| input.bytes().is_none()) {
        return Ok(None);
    }
    match client.get_if_supported::<SourcesReport>(&[stream, "sources"]).await? {
        None if resumes => {
            let message = format!("the server at {} does not track load progress", client.server);
            Err(CommandError::new(Exit::Error, message).hint("--resume needs a server of this version"))
        }
        report => Ok(report.map(KnownFiles::from)),
    }
}

/// A file's key, and the known files that it begins with. `None` for a pipe.
type Identified = Option<(FileKey, Vec<Prefix>)>;

fn identify(inputs: &[Input], known: &KnownFiles, notes: &Notes) -> CommandResult<Vec<Identified>> {
    let mut meter = ProgressMeter::new(notes, "hashed");
    let bytes_total = inputs.iter().filter_map(Input::bytes).sum();
    let mut bytes_done = 0;
    let mut copies = BTreeMap::new();
    let mut files = Vec::new();
    for input in inputs {
        let Some((file, records)) = input.open_validated()? else {
            files.push(None);
            continue;
        };
        let found = known.fingerprint(file, &input.partition()).map_err(|error| input.read_error(&error))?;
        let options = options_digest(&input.split_options());
        let key = FileKey { content: found.content, options, records, copy: 0 };
        let copy = *copies.entry(key).and_modify(|count| *count += 1).or_insert(0);
        files.push(Some((FileKey { copy, ..key }, found.prefixes)));
        bytes_done += input.bytes().unwrap_or(0);
        meter.show(bytes_done, Some(bytes_total), String::new);
    }
    Ok(files)
}

impl History {
    /// `splits_lines` says that a part of a line counts as a record in the file's format.
    fn of(
        key: &FileKey,
        prefixes: &[Prefix],
        splits_lines: bool,
        known: &KnownFiles,
        claimed: &mut BTreeSet<FileKey>,
    ) -> History {
        let shorter: Vec<(FileKey, SourceProgress, &Prefix)> = prefixes
            .iter()
            .flat_map(|prefix| {
                known
                    .with_content(&prefix.content)
                    .iter()
                    .map(move |(key, progress)| (*key, *progress, prefix))
            })
            .filter(|(key, ..)| !claimed.contains(key))
            .collect();
        let furthest = shorter
            .iter()
            .filter(|(earlier, ..)| earlier.options == key.options && earlier.records <= key.records)
            .max_by_key(|(_, progress, _)| progress.records);
        claimed.extend(furthest.map(|(earlier, ..)| *earlier));

        let own = known.progress(key);
        let own_records = own.map_or(0, |own| own.records.min(key.records));
        match (own, furthest) {
            (Some(SourceProgress { is_doubtful: true, .. }), _)
            | (None, Some((_, SourceProgress { is_doubtful: true, .. }, _))) => return History::Doubtful,
            (_, Some((earlier, progress, prefix))) if !progress.is_doubtful => {
                let shared = earlier.records.saturating_sub(u64::from(splits_lines && prefix.splits_line()));
                let records = progress.records.min(shared);
                if own.is_none() || records > own_records {
                    let has_cut_line = progress.records > shared;
                    return History::Known { records, earlier: Some((*earlier, shared)), has_cut_line };
                }
            }
            _ => {}
        }
        let is_read_differently = |(other, _): &(FileKey, SourceProgress)| {
            (other.options, other.records) != (key.options, key.records) && !claimed.contains(other)
        };
        if own.is_some() {
            History::Known { records: own_records, earlier: None, has_cut_line: false }
        } else if !shorter.is_empty() || known.with_content(&key.content).iter().any(is_read_differently) {
            History::ReadDifferently
        } else if known.in_other_partitions(key.content).any(|other| !claimed.contains(other)) {
            History::OtherPartition
        } else if known.has_head_of(&key.content)
            && known.with_content(&key.content).is_empty()
            && known.in_other_partitions(key.content).next().is_none()
        {
            History::Changed
        } else {
            History::New
        }
    }
}

impl Findings {
    fn add(&mut self, name: &str, key: &FileKey, history: History) {
        match history {
            History::New if key.copy > 0 && key.records > 0 => self.copies.push(name.to_owned()),
            History::New if key.records > 0 => self.new.push(name.to_owned()),
            History::New => {}
            History::Changed => self.changed.push(name.to_owned()),
            History::Known { records, .. } if records == key.records => self.complete.push(name.to_owned()),
            History::Known { records, has_cut_line, .. } => {
                self.partial.push(format!("{name} ({records} of {})", counted(key.records, "record")));
                self.cut_lines.extend(has_cut_line.then(|| name.to_owned()));
            }
            History::ReadDifferently => self.read_differently.push(name.to_owned()),
            History::OtherPartition => self.other_partitions.push(name.to_owned()),
            History::Doubtful => self.doubtful.push(name.to_owned()),
        }
    }

    fn print(self, resumes: bool, notes: &Notes) {
        let note = |names: &[String], what: &str| note_names(notes, names, "file", what);
        note(&self.copies, "identical to an earlier file in this command, and also appended");
        note(&self.other_partitions, "appended before with other key=value directories");
        if !resumes {
            let repeated = [self.complete, self.partial, self.read_differently, self.doubtful].concat();
            return note(
                &repeated,
                "appended before, and now appended again (--resume sends only what is missing)",
            );
        }
        note(&self.complete, "skipped as already appended");
        note(&self.partial, "resumed after the records that the stream already has");
        note(&self.cut_lines, "appended before up to the middle of a line, which is now appended in full");
        // A file that is short, or was edited near its start, has nothing in common with its earlier version.
        note(&self.new, "treated as new (as an edited file would be), and appended in full");
        note(&self.changed, "starting like a known file but with different content, and appended in full");
        note(&self.read_differently, "appended before with another format or --each");
        note(&self.doubtful, "appended before, but the stream may have lost some of the records");
    }
}
