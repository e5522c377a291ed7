//! Decides which records of each file `loghold append` sends, and which labels the stream gets for that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use api::reports::sources::{Label, LabelRequest, encode_key};
use cli::args::stream::InputFormat;
use cli::process::exit::{CommandError, CommandResult};
use intake::Format;
use rtrans::{SourceKey, Sources};
use streams::LoadMode;

use crate::load::identity::{Directory, FileState, Split, Version};
use crate::load::input::Input;
use crate::load::known::{Entry, EntryId, KnownFiles};
use crate::load::matching::{Doubt, Fingerprint, Match, Matching};
use crate::load::options::{LoadOptions, Mode};
use crate::load::survey::{Survey, Surveyor};

/// What happens to one input.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Send all records, and store no progress: the input is a pipe, or the stream cannot store it.
    Untracked,
    /// Send the records with these numbers, which may be none. The stream has all earlier ones.
    Send {
        key: SourceKey,
        numbers: Range<u64>,
        mode: LoadMode,
        history: History,
    },
    /// The file has no complete record.
    Nothing,
    /// The command has the file twice.
    Duplicate,
    /// The file is still being compressed or written, and cannot be read yet.
    Wait,
    Doubtful {
        doubt: Doubt,
        known: Option<KnownAs>,
    },
    Invalid(CommandError),
}

/// What the stream had of a file that is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum History {
    New,
    /// It is new, and has the content of another file.
    Equal,
    /// It is new, and its path has had another file.
    Replaced,
    Known,
    /// It is known under this path.
    Moved(String),
    /// Its last known record was appended before its line was complete.
    CutLine,
}

/// The known file that a doubtful one may be.
#[derive(Clone, Debug)]
pub(super) struct KnownAs {
    pub(super) path: Option<String>,
    pub(super) records: u64,
}

/// A known file that is gone, although the stream lacks its last records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) id: EntryId,
    /// Whether nothing else keeps the next load from finding it again.
    pub(super) needs_label: bool,
}

pub(super) struct Planner<'a> {
    options: &'a LoadOptions,
    known: &'a KnownFiles,
    matching: &'a Matching<'a>,
    splits: BTreeMap<u16, Split>,
    /// The keys of known files and of new ones.
    keys: BTreeSet<SourceKey>,
    new_files: usize,
    labels: Vec<LabelRequest>,
}

impl Step {
    pub(super) fn sends(&self) -> bool {
        match self {
            Step::Untracked => true,
            Step::Send { numbers, .. } => !numbers.is_empty(),
            _ => false,
        }
    }
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        options: &'a LoadOptions,
        known: &'a KnownFiles,
        matching: &'a Matching<'a>,
    ) -> Planner<'a> {
        let keys = known.oldest_first().map(|(_, entry)| entry.key).collect();
        let splits = Split::all(options.each.as_ref());
        Planner { options, known, matching, splits, keys, new_files: 0, labels: Vec::new() }
    }

    /// Parses a file, unless the stream has all its records.
    pub(super) fn step(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        found: Match,
        surveyor: &mut Surveyor<'_>,
    ) -> CommandResult<Step> {
        let (doubt, id) = match found {
            Match::Duplicate => return Ok(Step::Duplicate),
            Match::Known(id) => return self.step_of_known(input, file, id, surveyor),
            Match::Doubtful(doubt, id) => (Some(doubt), id),
            Match::New => (None, None),
        };
        let survey = surveyor.survey(input, self.known, None)?;
        let edited = self.matching.edited(file, &survey);
        // The stream remembers an export whose only row waits, so that a later run notices if that row is lost.
        let has_waiting_row = input.format == Format::Csv && survey.split.has_open_record;
        let is_certain = doubt.is_none() && edited.is_none() && !self.has_lost_progress();
        match (doubt, edited) {
            _ if survey.records == 0 && !(has_waiting_row && is_certain) => Ok(Step::Nothing),
            _ if self.has_lost_progress() => Ok(self.step_in_doubt(file, &survey, Doubt::ProgressLost, None)),
            (Some(doubt), _) => Ok(self.step_in_doubt(file, &survey, doubt, id)),
            (None, _)
                if let Some(id) = self.matching.truncated_original(file, &survey)
                    && surveyor.cache.is_recent(survey.hasher.digest) =>
            {
                Ok(self.step_of_new(file, &survey, History::Known, survey.records, Some(self.known.get(id))))
            }
            (None, Some(_)) => Ok(self.step_in_doubt(file, &survey, Doubt::Edited, edited)),
            (None, None) => {
                surveyor.ensure_data(input, &survey)?;
                let history = match self.known.at_path(&file.path) {
                    _ if input.is_removed => History::New,
                    [] => History::New,
                    _ => History::Replaced,
                };
                let has_records = |id: &EntryId| self.known.get(*id).progress.records > 0;
                if self.options.resumes()
                    && history == History::Replaced
                    && self.known.at_path(&file.path).iter().any(has_records)
                {
                    surveyor.ensure_known_header(input)?;
                }
                Ok(self.step_of_new(file, &survey, history, 0, None))
            }
        }
    }

    fn has_lost_progress(&self) -> bool {
        self.known.is_progress_lost && self.options.resumes()
    }

    /// Returns the paths of the lost files, and labels them so that no later load reports them.
    pub(super) fn report(&mut self, losses: Vec<Loss>) -> Vec<String> {
        let mut paths = Vec::new();
        for Loss { id, needs_label } in losses {
            let entry = self.known.get(id);
            let Some((path, state)) = entry.path().zip(entry.state.as_ref()) else { continue };
            paths.push(path.to_owned());
            if needs_label {
                let reported = FileState { directory: Some(Directory::REPORTED), ..state.clone() };
                self.labels.push(relabelled(entry, Label::new(path.to_owned(), &reported.encode())));
            }
        }
        paths
    }

    fn step_of_known(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        id: EntryId,
        surveyor: &mut Surveyor<'_>,
    ) -> CommandResult<Step> {
        let entry = self.known.get(id);
        let version = entry.version;
        let split = self.splits.get(&entry.version.split).copied();
        let is_whole = version.content.bytes == file.content.bytes;

        if let Some(split) = split.filter(|_| self.options.resumes()) {
            if let (InputFormat::Auto, Some(format), false) =
                (self.options.format, split.format, input.has_mixed_lines)
            {
                // A rotated file may have lost its extension.
                input.format = format;
            }
            // A last line without its end counts if it has counted before.
            input.may_grow &= !is_whole || split.has_open_record;
            let is_read_alike = split.format.is_none_or(|format| format == input.format);
            let has_all = !entry.progress.is_doubtful && entry.progress.records >= version.records;
            let still_waits = input.may_grow && !(split.is_multiline && input.is_paused);
            if let Some(state) = &entry.state
                && (is_whole && has_all && is_read_alike)
                && (still_waits || !split.has_open_record)
            {
                input.has_open_record = split.has_open_record;
                return Ok(self.step_with_label(file, entry, state.clone()));
            }
            keep_line_joining(input, split, surveyor)?;
        }

        let mut survey = surveyor.survey(input, self.known, Some(entry))?;
        let digest = entry.state.as_ref().map(|state| state.records_digest);
        // Version 0.1.6 has ended no line at a bare CR.
        if survey.splits_at_carriage_returns
            && survey.known_digest != digest
            && !file.prefix_for(&version.content).is_some_and(|prefix| prefix.splits_line)
        {
            input.keeps_carriage_returns = true;
            input.cursor = None;
            survey = surveyor.survey(input, self.known, Some(entry))?;
        }
        let is_cut = split.is_some_and(|split| {
            !split.has_open_record && matches!(split.format, Some(Format::Csv | Format::Lines))
        }) && file.prefix_for(&version.content).is_some_and(|prefix| prefix.splits_line);
        let is_cut = is_cut || split.is_some_and(|split| has_continued_event(entry, split, &survey));
        let has_same_records = match (&entry.state, split) {
            (Some(state), Some(Split { format: Some(_), .. })) if !is_cut => {
                survey.known_digest == Some(state.records_digest)
            }
            (_, Some(split)) => {
                split.format == survey.split.format
                    && split.is_multiline == survey.split.is_multiline
                    && if is_whole && !split.has_open_record {
                        survey.records == version.records
                    } else {
                        survey.records + u64::from(is_cut) >= version.records
                    }
            }
            (_, None) => false,
        };

        let has_all = has_same_records && !is_cut && entry.progress.records >= survey.records;
        Ok(if self.has_lost_progress() && !has_all {
            self.step_in_doubt(file, &survey, Doubt::ProgressLost, Some(id))
        } else if !has_same_records {
            self.step_in_doubt(file, &survey, Doubt::ReadDifferently, Some(id))
        } else if entry.progress.is_doubtful && self.options.resumes() {
            self.step_in_doubt(file, &survey, Doubt::MayHaveLostRecords, Some(id))
        } else if is_cut && entry.progress.records == version.records {
            let sent_lines = survey.shorter_digests.iter().rposition(|shorter| Some(*shorter) == digest);
            if let Some((parsed, last)) =
                input.parsed.as_mut().zip(sent_lines).filter(|_| self.options.follows)
            {
                parsed.sent_lines = last + 1;
            }
            self.step_after_cut_line(file, &survey, entry)
        } else {
            self.step_with_label(file, entry, self.state_of(file, &survey))
        })
    }

    /// The whole line gets the number of its part. A source cannot take a number back, so the file gets a new key.
    fn step_after_cut_line(&mut self, file: &Fingerprint, survey: &Survey, entry: &Entry) -> Step {
        let whole = entry.version.records.saturating_sub(1);
        match self.options.mode {
            Mode::AppendAgain => self.step_of_new(file, survey, History::Known, 0, None),
            _ if survey.records == whole => Step::Send {
                key: entry.key,
                numbers: whole..whole,
                mode: LoadMode::Resume,
                history: History::Known,
            },
            _ => self.step_of_new(file, survey, History::CutLine, whole, Some(entry)),
        }
    }

    fn step_in_doubt(
        &mut self,
        file: &Fingerprint,
        survey: &Survey,
        doubt: Doubt,
        id: Option<EntryId>,
    ) -> Step {
        let entry = id.map(|id| self.known.get(id));

        match self.options.mode {
            Mode::Resume => {
                let known_as = |entry: &Entry| KnownAs {
                    path: entry.path().map(str::to_owned),
                    records: entry.progress.records,
                };
                Step::Doubtful { doubt, known: entry.map(known_as) }
            }
            Mode::ResumeAsKnown
                if let Some(known) = entry.and_then(|entry| self.splits.get(&entry.version.split))
                    && known.is_multiline != survey.split.is_multiline =>
            {
                let how = if known.is_multiline { "with" } else { "without" };
                let message = format!("the known file of {} was appended {how} --multiline", file.path);
                Step::Invalid(
                    CommandError::usage(message).hint(format!("run this command {how} that option")),
                )
            }

            Mode::ResumeAsKnown => {
                let inherited =
                    entry.map_or(survey.records, |entry| entry.progress.records.min(survey.records));
                self.step_of_new(file, survey, History::Known, inherited, entry)
            }
            Mode::AppendAgain => {
                let history = if doubt == Doubt::ReadDifferently { History::Known } else { History::New };
                self.step_of_new(file, survey, history, 0, None)
            }
        }
    }

    /// Gives a file a new key. The stream has its first `inherited` records, from the file `from`.
    fn step_of_new(
        &mut self,
        file: &Fingerprint,
        survey: &Survey,
        mut history: History,
        inherited: u64,
        from: Option<&Entry>,
    ) -> Step {
        let state = self.state_of(file, survey);
        let mut copies = (0..=u16::MAX).map(|copy| (copy, Version { copy, ..state.version }.encode()));
        let (copy, key) =
            copies.find(|(_, key)| self.keys.insert(*key)).expect("a stream has fewer files than keys");
        if copy > 0 && history == History::New {
            history = History::Equal;
        }
        let checks_path = self.options.resumes() && !file.path.is_empty();
        self.new_files += 1;
        self.labels.push(LabelRequest {
            key: encode_key(&key),
            label: Label::new(file.path.clone(), &state.encode()),
            expected: None,
            expected_at_path: checks_path.then(|| self.known.at_path(&file.path).len()),
            inherited,
            inherited_from: from.map(|entry| encode_key(&entry.key)),
        });
        let mode = if self.options.resumes() { LoadMode::Resume } else { LoadMode::First };
        Step::Send { key, numbers: inherited..survey.records, mode, history }
    }

    /// Continues a known file, whose label becomes that of this version.
    fn step_with_label(&mut self, file: &Fingerprint, entry: &Entry, mut state: FileState) -> Step {
        let moved_from = entry.path().filter(|old| !file.path.is_empty() && *old != file.path);
        let path = if file.path.is_empty() { entry.path().unwrap_or_default() } else { &file.path };
        state.inode = file.inode;
        state.directory = self.directory_of(file, state.version);
        let label = Label::new(path.to_owned(), &state.encode());
        if entry.label.as_ref() != Some(&label) {
            self.labels.push(relabelled(entry, label));
        }
        let records = state.version.records;
        let history = moved_from.map_or(History::Known, |old| History::Moved(old.to_owned()));
        let (first, mode, history) = match entry.progress.records {
            known if self.options.resumes() => (known.min(records), LoadMode::Resume, history),
            0 => (0, LoadMode::First, History::New),
            _ => (0, LoadMode::Again, history),
        };
        Step::Send { key: entry.key, numbers: first..records, mode, history }
    }

    fn state_of(&self, file: &Fingerprint, survey: &Survey) -> FileState {
        let split = survey.split.digest(self.options.each.as_ref());
        let version = Version { content: file.content, split, records: survey.records, copy: 0 };
        FileState {
            version,
            inode: file.inode,
            records_digest: survey.hasher.digest,
            starts: survey.hasher.starts,
            samples: survey.hasher.samples(),
            directory: self.directory_of(file, version),
        }
    }

    fn directory_of(&self, file: &Fingerprint, version: Version) -> Option<Directory> {
        self.has_open_record(version).then(|| Directory::of(&file.path)).flatten()
    }

    fn has_open_record(&self, version: Version) -> bool {
        self.splits.get(&version.split).is_some_and(|split| split.has_open_record)
    }

    pub(super) fn label_count(&self) -> usize {
        self.labels.len()
    }

    /// Forgets the label of a file that is refused after all.
    pub(super) fn take_back_labels(&mut self, count: usize) {
        self.labels.truncate(count);
    }

    /// Returns the labels to store. They include unchanged ones of files that the new files would otherwise evict, although
    /// they are still there.
    pub(super) fn finish(self) -> Vec<LabelRequest> {
        let mut excess =
            (self.known.oldest_first().len() + self.new_files).saturating_sub(Sources::REMEMBERED);
        let changed: BTreeSet<&String> = self.labels.iter().map(|request| &request.key).collect();
        let mut renewed = Vec::new();
        for (id, entry) in self.known.oldest_first() {
            if excess == 0 || self.new_files == 0 {
                break;
            }
            if !self.matching.is_claimed(id) {
                excess -= 1;
            } else if let Some(label) =
                entry.label.clone().filter(|_| !changed.contains(&encode_key(&entry.key)))
            {
                renewed.push(relabelled(entry, label));
            }
        }
        // Known files come first, because a new label may evict them.
        let (new, known): (Vec<_>, Vec<_>) =
            self.labels.into_iter().partition(|request| request.expected.is_none());
        [renewed, known, new].concat()
    }
}

/// Returns whether the last known log event has got more lines since it was appended, or waits for them again.
fn has_continued_event(entry: &Entry, known: Split, survey: &Survey) -> bool {
    let waits = survey.split.has_open_record && survey.records + 1 == entry.version.records;
    let has_grown =
        entry.state.as_ref().is_some_and(|state| survey.shorter_digests.contains(&state.records_digest));
    known.is_multiline && !known.has_open_record && (waits || has_grown)
}

/// Progress counts records, so a file's lines are joined either in all runs or in none.
fn keep_line_joining(input: &mut Input, known: Split, surveyor: &Surveyor<'_>) -> CommandResult<()> {
    if known.is_multiline && !input.is_multiline {
        return Err(CommandError::usage(format!("{} was appended with --multiline", input.name()))
            .hint("give the same --multiline to continue it"));
    }
    if input.is_multiline && !known.is_multiline {
        input.is_multiline = false;
        let name = input.name();
        surveyor
            .notes
            .note(&format!("{name} was begun without --multiline, which applies only to new files"));
    }
    Ok(())
}

fn relabelled(entry: &Entry, label: Label) -> LabelRequest {
    LabelRequest {
        key: encode_key(&entry.key),
        label,
        expected: entry.label.clone(),
        ..LabelRequest::default()
    }
}
