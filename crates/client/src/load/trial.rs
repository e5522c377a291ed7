//! `Trial`: applies the table's rule to the records of a load, to find its misfits and the columns to widen.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::PathBuf;

use cli::process::exit::{CommandError, CommandResult};
use host::{Clock, locked};
use intake::Format;
use quantity::{counted, shell_word};
use sealer::{DryRun, Kind, Pin, Shape, ShapedColumn};

use crate::load::input::Input;
use crate::load::options::TEXT;
use crate::load::prepared::Load;
use crate::load::step::Step;
use crate::parquet::listed;

/// A promotion for some values can let others call for a further one: from a date to a timestamp, and to one with a zone.
const PROMOTION_ROUNDS_MAX: usize = 3;

#[derive(Debug)]
pub(super) struct Trial {
    /// The table's columns before the load, and after it.
    pub(super) before: Shape,
    pub(super) after: Shape,
    /// The columns that need a wider type for the load.
    pub(super) widenings: Vec<(String, Kind)>,
    inputs: Vec<TriedInput>,
}

#[derive(Debug)]
struct TriedInput {
    /// How many records of the load precede it, and how many of its own are skipped.
    records_before: u64,
    skipped: u64,
    has_unfit_value: bool,
}

/// The records that a trial takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Records {
    All,
    /// Where the first pass has found a few that stand for all of a file, only those. If they fit, so does the file.
    Representative,
}

impl Trial {
    /// `keys` has the top-level keys of the load's JSON, in quotes. Returns `None` if the load needs no trial.
    pub(super) fn run(load: &Load, keys: &BTreeSet<Vec<u8>>) -> CommandResult<Option<Trial>> {
        let options = &load.options;
        let columns = locked(&load.columns);
        let mut widenings = columns.plan.widenings().to_vec();
        let sends_files = load.planned.iter().any(|(input, step)| input.file.is_some() && step.sends());
        if !(options.is_dry_run || (options.is_strict() && sends_files) || !widenings.is_empty()) {
            return Ok(None);
        }
        let before = columns.schema(keys.iter().filter_map(|key| serde_json::from_slice(key).ok()))?;
        let new =
            columns.plan.new_columns().iter().filter(|column| {
                columns.plan.get(&column.path).is_some_and(|found| found.obstacle.is_none())
            });
        let mut pins: Vec<Pin> =
            new.filter_map(|column| Pin::guess(&column.path, column.kind.as_deref(), None).ok()).collect();
        before.position_guesses(&[], &mut pins);
        pins.extend(load.line_pin.clone());
        drop(columns);

        let is_shortened =
            load.planned.iter().any(|(input, _)| representatives(load, input, &before).is_some());
        if is_shortened && !options.is_dry_run && widenings.is_empty() {
            let trial = Trial::of(load, &before, &pins, Records::Representative)?;
            if !trial.inputs.iter().any(|input| input.has_unfit_value) {
                return Ok(Some(trial));
            }
        }

        let mut trial = Trial::of(load, &before, &pins, Records::All)?;
        // Promotions do not count here, because a widening spares the table the time with misfits.
        widenings.retain(|(path, _)| trial.misfits_of(path) > 0);
        // Each round drops the widenings that gain nothing, so that the result is that of the others.
        while !widenings.is_empty() {
            let wider = widenings
                .iter()
                .filter_map(|(path, kind)| Pin::guess(path, Some(&kind.to_string()), None).ok());
            let with_wider: Vec<Pin> = pins.iter().cloned().chain(wider).collect();
            let widened = Trial::of(load, &before, &with_wider, Records::All)?;
            let count = widenings.len();
            widenings.retain(|(path, _)| widened.misfits_of(path) < trial.misfits_of(path));
            if widenings.len() == count {
                (trial, pins) = (widened, with_wider);
                break;
            }
        }

        // The server makes these by itself. Whether it undoes a guess of Unix timestamps depends on the rows that it has.
        let timestamps = before.columns().into_iter().filter(|column| column.kind == Kind::Time);
        let timestamps: Vec<String> = timestamps.map(|column| column.path).collect();
        for _ in 0..PROMOTION_ROUNDS_MAX {
            let mut promotions = trial.after.promotions_for_values();
            promotions.retain(|pin| !timestamps.contains(&pin.path()));
            if promotions.is_empty() {
                break;
            }
            pins.extend(promotions);
            trial = Trial::of(load, &before, &pins, Records::All)?;
        }
        Ok(Some(Trial { widenings, ..trial }))
    }

    fn of(load: &Load, before: &Shape, pins: &[Pin], wanted: Records) -> CommandResult<Trial> {
        let mut run = DryRun::new(before.clone(), pins, Clock::system().wall());
        let mut records = 0;
        let mut inputs = Vec::new();
        for (input, step) in &load.planned {
            let (records_before, unfit_before) = (records, run.unfit_values());
            let mut add = |record: &[u8]| {
                run.add(record);
                records += 1;
            };
            // A pipe is read only when it is sent.
            if input.file.is_some() && step.sends() {
                match representatives(load, input, before).filter(|_| wanted == Records::Representative) {
                    Some(representatives) => representatives.iter().for_each(|record| add(record)),
                    None => match load.read(input, step, &Cell::new(0), |record, _| add(record)) {
                        // It is left for the next run.
                        Err(_) if load.options.resumes && input.has_changed() => {}
                        result => result?,
                    },
                }
            }
            let skipped = if let Step::Send { numbers, .. } = step { numbers.start } else { 0 };
            inputs.push(TriedInput {
                records_before,
                skipped,
                has_unfit_value: run.unfit_values() > unfit_before,
            });
        }
        Ok(Trial { before: before.clone(), after: run.finish(), widenings: Vec::new(), inputs })
    }

    fn misfits_of(&self, path: &str) -> u64 {
        self.after.columns().iter().find(|column| column.path == path).map_or(0, |column| column.misfits)
    }

    /// Fails if the load is strict, and a value would be in no column.
    pub(super) fn ensure_all_fit(&self, load: &Load) -> CommandResult<()> {
        let misfits = self.after.misfits();
        if !load.options.is_strict() {
            return Ok(());
        }
        if misfits == 0 {
            return self.rounding(load).map_or(Ok(()), |reason| {
                Err(CommandError::usage(reason).hint(
                    "pin its column as a decimal or as text; a pin as a double, or --lenient, accepts that",
                ))
            });
        }
        let describe = |column: ShapedColumn| {
            let first = self.place_of(load, column.first_misfit?)?;
            let values = counted(column.misfits, "value");
            Some(format!("{} is {} ({values}, the first in {first})", column.path, column.kind))
        };
        let mut reasons: Vec<String> = self.after.columns().into_iter().filter_map(describe).collect();
        reasons.extend(self.notes(load));
        let message = format!("{} would not fit the table: {}", counted(misfits, "value"), listed(reasons));
        let pin = self.after.columns().into_iter().find_map(|column| {
            let words = [load.options.stream.clone(), column.path, column.suggested_kind?.to_string()];
            let words: Vec<_> = words.iter().map(shell_word).collect();
            Some(format!(", or change a type, as with `loghold stream pin {}`", words.join(" ")))
        });
        Err(CommandError::usage(message).hint(format!(
            "correct the input{}; with --lenient, such values are NULL, and are kept in _rest",
            pin.unwrap_or_default()
        )))
    }

    /// Returns each file with a value that does not fit, with the `failure` that describes them all.
    pub(super) fn refusals(
        &self,
        load: &Load,
        failure: CommandError,
    ) -> impl Iterator<Item = (PathBuf, CommandError)> {
        let unfit = load.planned.iter().zip(&self.inputs).filter(|(_, tried)| tried.has_unfit_value);
        unfit.map(move |((input, _), _)| {
            let message = format!("{}: {}", input.name(), failure.message);
            (input.path.clone(), CommandError { message, ..failure.clone() })
        })
    }

    /// Returns the notes on records and keys that would get no column. They count the records of the load.
    pub(super) fn notes(&self, load: &Load) -> Vec<String> {
        let mut notes = self.after.notes_on_values(&load.options.stream);
        notes.extend(self.rounding(load));
        notes
    }

    fn rounding(&self, load: &Load) -> Option<String> {
        let place = self.place_of(load, self.after.first_rounded()?)?;
        Some(format!("{place} is the first with a large number that a column of doubles would round"))
    }

    /// Returns the file of a record of the load, and its number there.
    pub(super) fn place_of(&self, load: &Load, record: u64) -> Option<String> {
        let index = self.inputs.partition_point(|input| input.records_before < record).checked_sub(1)?;
        let TriedInput { records_before, skipped, .. } = self.inputs.get(index)?;
        let (input, _) = load.planned.get(index)?;
        Some(format!("record {} of {}", record - records_before + skipped, input.name()))
    }
}

/// Returns a few records that fit `table` only if all those of a file do, if its first pass has found such.
fn representatives(load: &Load, input: &Input, table: &Shape) -> Option<Vec<Vec<u8>>> {
    let parsed = input.parsed.as_ref()?;
    let columns = locked(&load.columns);
    let parses_lines = load.line_pin.is_some() || table.pin_at(TEXT).is_some();
    let (records, format) = match (parsed.csv_group, &parsed.parquet) {
        (Some(group), _) => (columns.representatives(group)?.to_vec(), Some(Format::Csv)),
        (_, Some(_)) if columns.parquet_fits => (vec![b"{}".to_vec()], None),
        _ if parsed.is_plain_text && !parses_lines => (vec![b"text".to_vec()], Some(Format::Lines)),
        _ => return None,
    };
    let mut additions = columns.additions(input, format);
    records.iter().map(|record| additions.add_to(record).ok().map(<[u8]>::to_vec)).collect()
}
