//! `Planner`: decides which records of each file a load sends.

use std::collections::BTreeMap;

use cli::args::stream::InputFormat;
use cli::process::exit::{CommandError, CommandResult};
use intake::Format;
use streams::LoadMode;

use crate::load::earlier::EarlierFile;
use crate::load::hashing::Fingerprint;
use crate::load::identity::{Directory, FileState, Split, Version};
use crate::load::input::Input;
use crate::load::known::{Entry, EntryId, KnownFiles};
use crate::load::labeller::{Labeller, NewFile};
use crate::load::matching::{Match, Matching};
use crate::load::options::{LoadOptions, Mode};
use crate::load::overlap::{Overlap, Suspicion};
use crate::load::step::{Alignment, Doubt, History, Step};
use crate::load::survey::{Survey, Surveyor};

pub(super) struct Planner<'a> {
    options: &'a LoadOptions,
    known: &'a KnownFiles,
    matching: &'a Matching<'a>,
    splits: BTreeMap<u16, Split>,
    pub(super) labels: Labeller<'a>,
    /// The last file that has got a label, for the comparison with the later ones.
    pub(super) labelled: Option<EarlierFile>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        options: &'a LoadOptions,
        known: &'a KnownFiles,
        matching: &'a Matching<'a>,
    ) -> Planner<'a> {
        let splits = Split::all(options.each.as_ref());
        Planner { options, known, matching, splits, labels: Labeller::new(known), labelled: None }
    }

    /// Parses a file, unless the stream has all its records.
    pub(super) fn step(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        found: Match,
        surveyor: &mut Surveyor<'_>,
    ) -> CommandResult<Step> {
        match found {
            Match::Duplicate => Ok(Step::Duplicate),
            Match::Known(id) => self.step_of_known(input, file, id, surveyor),
            Match::Doubtful(doubt, id) => self.step_of_unknown(input, file, Some((doubt, id)), surveyor),
            Match::New => self.step_of_unknown(input, file, None, surveyor),
        }
    }

    fn step_of_unknown(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        matched: Option<(Doubt, Option<EntryId>)>,
        surveyor: &mut Surveyor<'_>,
    ) -> CommandResult<Step> {
        let survey = surveyor.survey(input, None)?;
        let overlap = self.overlap(file, &survey, surveyor);
        let truncated = overlap.truncated_original().filter(|_| {
            matched.is_none() && !self.has_lost_progress() && surveyor.cache.is_recent(survey.hasher.digest)
        });
        let may_be_forgotten = self.known.forgotten_before().is_some_and(|time| file.changed_at < time);
        let suspicion = match overlap.suspicion(matched) {
            _ if !self.options.skips_known() => None,
            _ if self.has_lost_progress() => Some(overlap.about_entry(Doubt::ProgressLost, None)),
            None if may_be_forgotten => Some(overlap.about_entry(Doubt::MayBeForgotten, None)),
            suspicion => suspicion,
        };

        // The stream remembers an export whose only row waits, so that a later run notices if that row is lost.
        let has_waiting_row = input.format == Format::Csv && survey.split.has_open_record;
        if survey.records == 0 && !(has_waiting_row && suspicion.is_none()) {
            return Ok(Step::Nothing);
        }
        if let Some(id) = truncated {
            return Ok(self.step_of_new(
                file,
                &survey,
                History::Known,
                survey.records,
                Some(self.known.get(id)),
            ));
        }
        if let Some(suspicion) = suspicion {
            return Ok(self.step_in_doubt(file, &survey, suspicion));
        }

        surveyor.ensure_data(input, &survey)?;
        let predecessors = if input.is_removed { &[] } else { self.known.at_path(&file.path) };
        if self.options.resumes && predecessors.iter().any(|id| self.known.get(*id).progress.records > 0) {
            surveyor.ensure_known_header(input)?;
        }
        let history = if predecessors.is_empty() { History::New } else { History::Replaced };
        Ok(self.step_of_new(file, &survey, history, 0, None))
    }

    fn step_of_known(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        id: EntryId,
        surveyor: &mut Surveyor<'_>,
    ) -> CommandResult<Step> {
        let entry = self.known.get(id);
        let split = self.splits.get(&entry.version.split).copied();
        if let Some(split) = split.filter(|_| self.options.skips_known()) {
            if let Some(state) = self.unchanged_state(input, file, entry, split) {
                return Ok(self.step_with_label(file, entry, state));
            }
            keep_line_joining(input, split, surveyor)?;
        }

        let splits_line = file.prefix_for(&entry.version.content).is_some_and(|prefix| prefix.splits_line);
        let digest = entry.state.as_ref().map(|state| state.records_digest);
        let mut survey = surveyor.survey(input, Some(entry))?;
        // Version 0.1.6 has ended no line at a bare CR.
        if survey.splits_at_carriage_returns && survey.known_digest != digest && !splits_line {
            input.keeps_carriage_returns = true;
            input.cursor = None;
            survey = surveyor.survey(input, Some(entry))?;
        }

        let is_cut = split.is_some_and(|split| {
            let has_lines =
                !split.has_open_record && matches!(split.format, Some(Format::Csv | Format::Lines));
            (has_lines && splits_line) || has_continued_event(entry, split, &survey)
        });
        let has_same_records =
            split.is_some_and(|split| has_same_records(entry, split, file, &survey, is_cut));
        let has_all = has_same_records && !is_cut && entry.progress.records >= survey.records;
        let doubt = if self.has_lost_progress() && !has_all {
            Doubt::ProgressLost
        } else if !has_same_records {
            Doubt::ReadDifferently
        } else if entry.progress.is_doubtful && self.options.skips_known() {
            Doubt::MayHaveLostRecords
        } else if is_cut && entry.progress.records == entry.version.records {
            Doubt::CutRecord(entry.last_record)
        } else if self.options.skips_known()
            && let Some(suspicion) = self.overlap(file, &survey, surveyor).suspicion_of_growth(id)
            && !(suspicion.doubt == Doubt::SharedGrowth && self.options.mode == Mode::AsKnown)
        {
            return Ok(self.step_in_doubt(file, &survey, suspicion));
        } else {
            return Ok(self.step_with_label(file, entry, self.state_of(file, &survey)));
        };

        if !self.options.skips_known() {
            return Ok(self.step_of_new(file, &survey, History::Known, 0, None));
        }
        if matches!(doubt, Doubt::CutRecord(_))
            && let Some(step) = self.step_after_cut(input, file, &survey, entry)
        {
            return Ok(step);
        }
        let suspicion = self.overlap(file, &survey, surveyor).about_entry(doubt, Some(id));
        Ok(self.step_in_doubt(file, &survey, suspicion))
    }

    /// Sets a known file up to be read as it was before. Returns its state if it need not be parsed.
    fn unchanged_state(
        &self,
        input: &mut Input,
        file: &Fingerprint,
        entry: &Entry,
        split: Split,
    ) -> Option<FileState> {
        if let (InputFormat::Auto, Some(format), false) =
            (self.options.format, split.format, input.has_mixed_lines)
        {
            // A rotated file may have lost its extension.
            input.format = format;
        }
        let is_whole = entry.version.content.bytes == file.content.bytes;
        // A last line without its end counts if it has counted before.
        input.may_grow &= !is_whole || split.has_open_record;
        let is_read_alike = split.format.is_none_or(|format| format == input.format);
        let has_all = !entry.progress.is_doubtful && entry.progress.records >= entry.version.records;
        let still_waits = input.may_grow && !(split.is_multiline && input.is_paused);
        let is_unchanged = is_whole && has_all && is_read_alike && (still_waits || !split.has_open_record);
        let state = entry.state.clone().filter(|_| is_unchanged)?;
        input.has_open_record = split.has_open_record;
        Some(state)
    }

    /// Continues a file whose last known record has grown, unless a person has to remove its part first. The whole record
    /// gets the number of its part. A source cannot take a number back, so the file gets a new key.
    fn step_after_cut(
        &mut self,
        input: &mut Input,
        file: &Fingerprint,
        survey: &Survey,
        entry: &Entry,
    ) -> Option<Step> {
        let whole = entry.version.records.saturating_sub(1);
        if survey.records == whole {
            let numbers = whole..whole;
            return Some(Step::Send {
                key: entry.key,
                numbers,
                mode: LoadMode::Resume,
                history: History::Known,
            });
        }
        let digest = entry.state.as_ref().map(|state| state.records_digest);
        let last_sent_line = survey.shorter_digests.iter().rposition(|shorter| Some(*shorter) == digest);
        let history = match (input.parsed.as_mut(), last_sent_line) {
            // Only the further lines of a log event are sent.
            (Some(parsed), Some(last)) => {
                parsed.sent_lines = last + 1;
                History::Known
            }
            _ if self.options.mode == Mode::AsKnown => History::Known,
            _ if self.options.follows => History::CutLine,
            _ => return None,
        };
        Some(self.step_of_new(file, survey, history, whole, Some(entry)))
    }

    /// Refuses a file, unless `--as-known` can skip its original's records.
    fn step_in_doubt(&mut self, file: &Fingerprint, survey: &Survey, suspicion: Suspicion) -> Step {
        let Suspicion { doubt, original, entry } = suspicion;
        let entry = entry.map(|id| self.known.get(id));
        let can_skip = original
            .as_ref()
            .is_none_or(|original| entry.is_some() && original.alignment != Alignment::Shifted);
        if self.options.mode != Mode::AsKnown {
            return Step::Doubtful(doubt, original);
        }
        if let Some(known) = entry.and_then(|entry| self.splits.get(&entry.version.split))
            && known.is_multiline != survey.split.is_multiline
        {
            let how = if known.is_multiline { "with" } else { "without" };
            let message = format!("the known file of {} was appended {how} --multiline", file.path);
            return Step::Invalid(
                CommandError::usage(message).hint(format!("run this command {how} that option")),
            );
        }
        if !can_skip {
            return Step::Doubtful(doubt, original);
        }
        let cut_records = u64::from(matches!(doubt, Doubt::CutRecord(_)));
        let whole_records =
            entry.map_or(u64::MAX, |entry| entry.progress.records.saturating_sub(cut_records));
        let inherited = whole_records.min(survey.records);
        self.step_of_new(file, survey, History::Known, inherited, entry)
    }

    /// Gives a file a new key. The stream has its first `inherited` records, from the file `inherited_from`.
    fn step_of_new(
        &mut self,
        file: &Fingerprint,
        survey: &Survey,
        history: History,
        inherited: u64,
        inherited_from: Option<&Entry>,
    ) -> Step {
        let state = self.state_of(file, survey);
        let is_exclusive = self.options.skips_known();
        let (key, is_equal) = self.labels.add(&NewFile {
            path: &file.path,
            state: &state,
            inherited,
            inherited_from,
            is_exclusive,
        });
        self.note_labelled(file, state);
        let history = if is_equal && history == History::New { History::Equal } else { history };
        let mode = if is_exclusive { LoadMode::Resume } else { LoadMode::First };
        Step::Send { key, numbers: inherited..survey.records, mode, history }
    }

    /// Continues a known file, whose label becomes that of this version.
    fn step_with_label(&mut self, file: &Fingerprint, entry: &Entry, mut state: FileState) -> Step {
        let moved_from = entry.path().filter(|old| !file.path.is_empty() && *old != file.path);
        let path = if file.path.is_empty() { entry.path().unwrap_or_default() } else { &file.path };
        state.inode = file.inode;
        state.directory = self.directory_of(path, state.version);
        let records = state.version.records;
        self.labels.update(entry, path, state.clone());
        self.note_labelled(file, state);

        let history = moved_from.map_or(History::Known, |old| History::Moved(old.to_owned()));
        let (first, mode, history) = match entry.progress.records {
            known if self.options.skips_known() => (known.min(records), LoadMode::Resume, history),
            0 => (0, LoadMode::First, History::New),
            _ => (0, LoadMode::Again, history),
        };
        Step::Send { key: entry.key, numbers: first..records, mode, history }
    }

    fn note_labelled(&mut self, file: &Fingerprint, state: FileState) {
        let path = Some(file.path.clone()).filter(|path| !path.is_empty());
        self.labelled = Some(EarlierFile { path, entry: None, state });
    }

    fn overlap<'o>(
        &self,
        file: &'o Fingerprint,
        survey: &'o Survey,
        surveyor: &'o Surveyor<'_>,
    ) -> Overlap<'o>
    where
        'a: 'o,
    {
        Overlap { known: self.known, matching: self.matching, earlier: &surveyor.earlier, file, survey }
    }

    fn has_lost_progress(&self) -> bool {
        self.known.is_progress_lost && self.options.skips_known()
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
            directory: self.directory_of(&file.path, version),
            rows: survey.rows.clone(),
            labelled_ms: 0,
        }
    }

    /// Only a file that may get further records is missed when it is gone.
    fn directory_of(&self, path: &str, version: Version) -> Option<Directory> {
        let has_open_record = self.splits.get(&version.split).is_some_and(|split| split.has_open_record);
        (has_open_record || self.options.follows).then(|| Directory::of(path)).flatten()
    }
}

/// Returns whether this load splits the known part of a file into the same records as the last one did.
fn has_same_records(entry: &Entry, known: Split, file: &Fingerprint, survey: &Survey, is_cut: bool) -> bool {
    if let Some(state) = entry.state.as_ref().filter(|_| known.format.is_some() && !is_cut) {
        return survey.known_digest == Some(state.records_digest);
    }
    let version = entry.version;
    let has_enough = if version.content.bytes == file.content.bytes && !known.has_open_record {
        survey.records == version.records
    } else {
        survey.records + u64::from(is_cut) >= version.records
    };
    has_enough && known.format == survey.split.format && known.is_multiline == survey.split.is_multiline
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
