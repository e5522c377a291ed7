//! `Load`: a load whose steps are decided. It reads the records to send, and says what is left afterwards.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Mutex;

use api::reports::sources::SourcesReport;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::escape_control;
use host::locked;
use quantity::counted;
use rtrans::Sources;
use sealer::Pin;
use streams::{LoadMode, SourcePart};

use crate::load::columns::Columns;
use crate::load::files::list_names;
use crate::load::findings::{ensure_none_refused, refusal};
use crate::load::input::Input;
use crate::load::known::KnownFiles;
use crate::load::options::LoadOptions;
use crate::load::pipe;
use crate::load::step::Step;

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) options: LoadOptions,
    pub(super) notes: Notes,
    pub(super) planned: Vec<(Input, Step)>,
    /// A pipe adds to them when its turn comes.
    pub(super) columns: Mutex<Columns>,
    /// The pin that `--parse` sets.
    pub(super) line_pin: Option<Pin>,
    /// The known files that are gone, and whose last records the stream lacks.
    pub(super) losses: Vec<String>,
    /// The files that have vanished while no follower ran, each with the number of records that the stream has.
    pub(super) vanished: Vec<(String, u64)>,
    /// Whether all its records are known to fit the table, so that the server has nothing to say about them.
    pub(crate) is_checked: bool,
}

impl Load {
    /// Calls `on_record` with each record to send, the index of its input, and a part that has only this record.
    pub(crate) fn read_all(
        &self,
        bytes_read: &Cell<u64>,
        mut on_record: impl FnMut(&[u8], usize, Option<SourcePart>),
    ) -> CommandResult<()> {
        for (index, (input, step)) in self.planned.iter().enumerate() {
            // The next run finds a file that was rotated or removed since it was checked.
            if self.options.resumes && step.sends() && input.has_changed() {
                if !self.options.follows {
                    let name = input.name();
                    self.notes
                        .print_line(&format!("warning: {name} has changed, and is left for the next run"));
                }
                input.postpone();
                continue;
            }
            self.read(input, step, bytes_read, |record, part| on_record(record, index, part))?;
        }
        Ok(())
    }

    pub(super) fn read(
        &self,
        input: &Input,
        step: &Step,
        bytes_read: &Cell<u64>,
        mut on_record: impl FnMut(&[u8], Option<SourcePart>),
    ) -> CommandResult<()> {
        let Some(parsed) = input.parsed.as_ref().filter(|_| step.sends()) else {
            if step.sends() {
                let on_record = |record: &[u8]| on_record(record, None);
                return pipe::read(input, &self.options, &self.columns, &self.notes, bytes_read, on_record);
            }
            bytes_read.set(bytes_read.get() + input.bytes().unwrap_or(0));
            return Ok(());
        };

        let (numbers, part) = match step {
            Step::Send { key, numbers, mode, .. } => (
                numbers.clone(),
                Some(SourcePart { key: *key, start: 0, count: 1, mode: *mode, earlier: None }),
            ),
            _ => (0..parsed.records, None),
        };
        let start = parsed.start.as_deref().filter(|cursor| cursor.hasher.records <= numbers.start);
        let first_number = start.map_or(0, |cursor| cursor.hasher.records);
        let mut number = first_number;
        let mut count_record = |record: &[u8]| {
            if numbers.contains(&number) {
                on_record(record, part.map(|part| SourcePart { start: number, ..part }));
            }
            number += 1;
        };

        let parse_error = |error| input.parse_error(&error);
        if let Some(parquet) = &parsed.parquet {
            let mut additions = locked(&self.columns).additions(input, None);
            let bytes_before = bytes_read.get();
            parquet.read(input.open_unchanged()?, |record, bytes| {
                bytes_read.set(bytes_before + bytes);
                additions.add_to(record).map(&mut count_record).map_err(|error| error.to_string())
            })?;
        } else {
            let records = input.hashed_records(start, bytes_read, &self.options)?;
            let mut additions = locked(&self.columns).additions(input, Some(records.format()));
            let mut records = records.with_column_types(locked(&self.columns).csv_types(parsed.csv_group));
            for _ in first_number..numbers.start {
                records.check_record().map_err(parse_error)?.ok_or_else(|| input.changed_error())?;
                count_record(&[]);
            }
            let mut sent_lines = parsed.sent_lines;
            while let Some(mut record) = records.next_record().map_err(parse_error)? {
                if sent_lines > 0 {
                    let parts = std::mem::take(&mut sent_lines) + 1;
                    record = record
                        .trim_ascii_start()
                        .splitn(parts, |byte| *byte == b'\n')
                        .last()
                        .unwrap_or(record);
                }
                count_record(additions.add_to(record).map_err(parse_error)?);
            }
        }

        if number == parsed.records { Ok(()) } else { Err(input.changed_error()) }
    }

    /// Returns the name of each input. Stdin has none.
    pub(crate) fn names(&self) -> Vec<Option<String>> {
        self.planned.iter().map(|(input, _)| (!input.is_stdin()).then(|| input.name())).collect()
    }

    /// Returns the size of all inputs, or `None` if one is a pipe.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.planned.iter().map(|(input, _)| input.bytes()).sum()
    }

    /// Returns the records that are left out, because the stream has them.
    pub(crate) fn skipped(&self) -> u64 {
        let skipped =
            |(_, step): &(Input, Step)| if let Step::Send { numbers, .. } = step { numbers.start } else { 0 };
        self.planned.iter().map(skipped).sum()
    }

    /// Returns the files that end with something that waits for a later run.
    pub(crate) fn waiting(&self) -> Vec<String> {
        let waits = |(input, step): &&(Input, Step)| {
            input.has_open_record || input.is_postponed() || matches!(step, Step::Wait)
        };
        self.planned.iter().filter(waits).map(|(input, _)| input.name()).collect()
    }

    /// Returns whether a file with new records was removed, replaced or truncated since the load was planned.
    pub(crate) fn has_changed_file(&self) -> bool {
        self.planned.iter().any(|(input, step)| step.sends() && input.has_changed())
    }

    /// Returns whether another load could send exactly the records that this one has not.
    pub(crate) fn is_resumable(&self) -> bool {
        !self
            .planned
            .iter()
            .any(|(_, step)| matches!(step, Step::Untracked | Step::Send { mode: LoadMode::Again, .. }))
    }

    pub(super) fn sent_files(&self) -> impl Iterator<Item = &Step> {
        let sent = self.planned.iter().filter(|(input, step)| step.sends() && !input.is_postponed());
        sent.map(|(_, step)| step).filter(|step| matches!(step, Step::Send { .. }))
    }

    /// Returns whether the records of several files are sent. The server notices a gap within one file, but not that an
    /// earlier file has lost its end.
    pub(crate) fn needs_final_check(&self) -> bool {
        self.sent_files().count() > 1
    }

    /// Fails if the stream lacks acknowledged records after the load, as after a failover with `--ack disk`.
    pub(crate) fn ensure_stored(&self, report: SourcesReport) -> CommandResult<()> {
        let known = KnownFiles::from(report);
        let stored: BTreeMap<_, _> =
            known.oldest_first().map(|(_, entry)| (entry.key, entry.progress.records)).collect();
        let may_be_evicted = stored.len() >= Sources::REMEMBERED;
        let is_stored = |step: &Step| match step {
            Step::Send { key, numbers, .. } => {
                stored.get(key).map_or(may_be_evicted, |records| *records >= numbers.end)
            }
            _ => true,
        };
        if self.sent_files().all(is_stored) {
            return Ok(());
        }
        Err(CommandError::new(Exit::Incomplete, "the stream has lost acknowledged records during the load"))
    }

    /// Returns the name of each refused file, with the reason.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = (String, CommandError)> {
        self.planned
            .iter()
            .filter_map(|(input, step)| Some((input.name(), refusal(input, step, &self.options)?)))
    }

    pub(super) fn print_losses(&self) {
        for (path, records) in &self.vanished {
            self.notes.with_duplicates().print_line(&format!(
                "warning: {} was removed, or moved out of reach, while it was not followed: any lines after its first {} \
                 are lost",
                escape_control(path),
                counted(*records, "record")
            ));
        }
        for path in &self.losses {
            self.notes.with_duplicates().print_line(&format!(
                "warning: {} was replaced or removed before its last record was appended: if it was rotated, pass \
                 the rotated file too, or its directory",
                escape_control(path)
            ));
        }
    }

    /// Fails if a record is lost, or if one waits although the options say that none may.
    pub(crate) fn ensure_nothing_left(&self) -> CommandResult<()> {
        const COMPLETE_HINT: &str = "if the files are finished when the command runs, add --complete";
        if !self.losses.is_empty() {
            let message = format!("the end of {} was not appended", list_names(&self.notes, &self.losses));
            let failure = CommandError::new(Exit::Incomplete, message);
            return Err(if self.options.is_complete { failure } else { failure.hint(COMPLETE_HINT) });
        }

        let waiting = self.waiting();
        if waiting.is_empty() || !(self.options.is_strict() || self.options.is_complete) {
            return Ok(());
        }
        let message = format!("the end of {} waits for a later run", list_names(&self.notes, &waiting));
        let has_open_record = self.planned.iter().any(|(input, _)| input.has_open_record);
        let hint =
            if has_open_record { COMPLETE_HINT } else { "run the command again when the files are written" };
        let lenient = if self.options.is_complete { "" } else { "; with --lenient, waiting is no failure" };
        Err(CommandError::new(Exit::Incomplete, message).hint(format!("{hint}{lenient}")))
    }

    /// Prints why each refused file is refused, and fails if there is one.
    pub(crate) fn ensure_none_refused(&self) -> CommandResult<()> {
        ensure_none_refused(&self.planned, &self.options, &self.notes)
    }
}
