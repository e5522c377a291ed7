//! Compares the columns of each input with those of the table, which include those that earlier inputs of the load add.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use api::reports::columns::{Comparison, DECLARED_COLUMNS_MAX};
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use quantity::counted;
use sealer::Pin;

use crate::load::columns::Columns;
use crate::load::files::list_names;
use crate::load::header::{Header, HeaderKind};
use crate::load::input::Input;
use crate::load::options::{LoadOptions, Strictness, TEXT};
use crate::load::text::TextColumn;
use crate::parquet::listed;

/// How many differences get a note of their own, unless `--verbose` is set.
const NOTES_MAX: usize = 5;

const PATHS_BYTES_MAX: usize = 128 << 10;

/// What a header is known of. A column that a part lacks may be in the other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    WholeFile,
    Part,
}

#[derive(Debug, Default)]
pub(super) struct Comparer {
    lookups: HashMap<Vec<String>, Lookup>,
    /// The paths that earlier inputs add.
    added: BTreeSet<String>,
    /// The files that have each difference.
    differences: BTreeMap<String, Vec<String>>,
    /// `None` until a lookup has succeeded.
    pub(super) text_column: Option<TextColumn>,
}

#[derive(Debug)]
struct Lookup {
    comparison: Comparison,
    /// The paths that have a column or a pin.
    typed: BTreeSet<String>,
}

/// How one input differs from the table.
#[derive(Debug)]
struct Difference {
    added: Vec<String>,
    absent: Vec<String>,
    /// How many more columns are absent. The token may not read their names.
    unnamed: usize,
    shares_none: bool,
    looks_renamed: bool,
}

impl Comparer {
    /// Notes the difference. A strict load fails for one that looks like a renaming, or like a file for another table.
    pub(super) fn compare(
        &mut self,
        columns: &mut Columns,
        input: &Input,
        header: &Header,
        extent: Extent,
        options: &LoadOptions,
    ) -> CommandResult<()> {
        let mut paths = vec![TEXT.to_owned()];
        paths.extend(input.path_values.iter().map(|value| Pin::path_of_key(&value.key)));
        paths.extend(header.paths().cloned());
        // Such keys are data, and would not fit into the request.
        if paths.len() > DECLARED_COLUMNS_MAX
            || paths.iter().map(String::len).sum::<usize>() > PATHS_BYTES_MAX
        {
            return Ok(());
        }
        self.look_up(columns, &paths)?;
        let Some(lookup) = self.lookups.get(&paths) else { return Ok(()) };

        let is_table_new =
            lookup.comparison.shared.is_empty() && lookup.comparison.others == 0 && self.added.is_empty();
        if is_table_new {
            self.added.extend(header.keys.iter().filter(|key| key.makes_column).map(|key| key.path.clone()));
            return Ok(());
        }

        let difference = self.difference(lookup, header, &paths);
        // The keys of JSON differ from event to event.
        let has_own_columns = input.file.is_some() && header.kind != HeaderKind::Records;
        let is_strict = options.strictness == Strictness::All || (options.is_strict() && has_own_columns);
        if is_strict && (difference.shares_none || difference.looks_renamed) {
            return Err(difference.refusal(input, header, options));
        }
        // The first lines of a log that is followed say little about the keys of the next ones.
        let is_whole =
            extent == Extent::WholeFile && (header.kind != HeaderKind::Records || !options.follows);
        if !difference.added.is_empty() || (is_whole && difference.absent_count() > 0) {
            self.differences.entry(difference.describe()).or_default().push(input.name());
        }
        self.added.extend(difference.added);
        Ok(())
    }

    /// Learns the state of `_text`, unless a comparison has.
    pub(super) fn look_up_text(&mut self, columns: &mut Columns) -> CommandResult<()> {
        if self.text_column.is_none() { self.look_up(columns, &[TEXT.to_owned()]) } else { Ok(()) }
    }

    pub(super) fn print_notes(&self, notes: &Notes) {
        let shown = if notes.is_verbose() { usize::MAX } else { NOTES_MAX };
        for (difference, files) in self.differences.iter().take(shown) {
            notes.note(&format!("{}: {difference}", list_names(notes, files)));
        }
        let others: usize = self.differences.values().skip(shown).map(Vec::len).sum();
        if others > 0 {
            notes.note(&format!(
                "the columns of {} differ too (--verbose lists them)",
                counted(others, "other file")
            ));
        }
    }

    /// `paths` begins with `_text`.
    fn look_up(&mut self, columns: &mut Columns, paths: &[String]) -> CommandResult<()> {
        if self.lookups.contains_key(paths) {
            return Ok(());
        }
        let Some((found, comparison)) = columns.compare(paths)? else { return Ok(()) };
        self.text_column = Some(TextColumn::new(found.first(), &comparison));
        let typed =
            found.into_iter().filter(|column| column.kind.is_some()).map(|column| column.path).collect();
        self.lookups.insert(paths.to_vec(), Lookup { comparison, typed });
        Ok(())
    }

    fn difference(&self, lookup: &Lookup, header: &Header, paths: &[String]) -> Difference {
        let Comparison { shared, others, other_paths } = &lookup.comparison;
        let is_known =
            |path: &String| lookup.typed.contains(path) || self.added.contains(path) || shared.contains(path);
        let added: Vec<_> =
            header.keys.iter().filter(|key| key.makes_column && !is_known(&key.path)).collect();

        let own: BTreeSet<&String> = paths.iter().collect();
        let mut absent = other_paths.clone();
        absent.extend(self.added.iter().filter(|path| !own.contains(path)).cloned());
        let mut unnamed = others.saturating_sub(other_paths.len());
        // Lines of text name no columns.
        if header.has_text() {
            absent.clear();
            unnamed = 0;
        }

        Difference {
            shares_none: !added.is_empty() && !header.paths().any(is_known),
            looks_renamed: absent.len() + unnamed > 0 && added.iter().any(|key| key.is_usual),
            added: added.into_iter().map(|key| key.path.clone()).collect(),
            absent,
            unnamed,
        }
    }
}

impl Difference {
    fn absent_count(&self) -> usize {
        self.absent.len() + self.unnamed
    }

    fn describe(&self) -> String {
        let mut parts = Vec::new();
        if self.shares_none {
            parts.push("shares no column with the table".to_owned());
        }
        if !self.added.is_empty() {
            parts.push(format!(
                "adds {} ({})",
                counted(self.added.len(), "column"),
                listed(self.added.clone())
            ));
        }
        if self.absent_count() > 0 {
            let names =
                if self.unnamed == 0 { format!(" ({})", listed(self.absent.clone())) } else { String::new() };
            parts.push(format!("lacks {}{names}", counted(self.absent_count(), "column")));
        }
        parts.join(", ")
    }

    fn refusal(&self, input: &Input, header: &Header, options: &LoadOptions) -> CommandError {
        let guess = if self.shares_none { "" } else { ", which looks like a renaming" };
        let fix = match (header.kind, self.shares_none) {
            (HeaderKind::Csv, true) => "if it has no header, add --columns NAMES; ",
            (HeaderKind::Csv, false) => "to keep the table's names, add --header --columns NAMES; ",
            _ => "",
        };
        CommandError::usage(format!("{} {}{guess}", input.name(), self.describe())).hint(format!(
            "{fix}to load it as it is, run `{}` with the same other options",
            options.command_with("--lenient", &input.path)
        ))
    }
}
