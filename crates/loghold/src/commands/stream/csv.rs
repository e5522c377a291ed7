//! Judges the columns of all CSV files of one `append` together, and declares them before their records are sent.

use std::time::Duration;

use intake::ColumnTypes;
use tokio::runtime::Handle;

use crate::commands::stream::client::ApiClient;
use crate::commands::stream::declare::declare_columns;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::reports::csv_columns::{adapt_to_table, column_notes, wanted_columns};

/// How long a declaration is retried. It may need the store, which an append does not.
const DECLARE_TIMEOUT: Duration = Duration::from_secs(15);

/// The columns of a command's CSV inputs. It keeps one summary for each distinct header.
#[derive(Debug)]
pub(super) struct CsvColumns {
    client: ApiClient,
    stream: String,
    /// The runtime on which the command sends its batches. Declarations come from the thread that reads the inputs.
    runtime: Handle,
    groups: Vec<Group>,
    /// Whether the groups have exchanged their findings, which they do before the first of them is declared.
    are_shared: bool,
}

/// Identifies the files that have one header.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupId(usize);

#[derive(Debug)]
struct Group {
    first_file: String,
    types: ColumnTypes,
    /// The notes that were printed. `None` until the columns are declared.
    printed: Option<Vec<String>>,
}

impl CsvColumns {
    pub(super) fn new(client: &ApiClient, stream: &str, runtime: &Handle) -> CsvColumns {
        let mut client = client.clone();
        client.retry_timeout = client.retry_timeout.min(DECLARE_TIMEOUT);
        let (stream, runtime) = (stream.to_owned(), runtime.clone());
        CsvColumns { client, stream, runtime, groups: Vec::new(), are_shared: false }
    }

    /// Adds what the first pass has found in an input. Returns `None` if that is not CSV.
    pub(super) fn add(&mut self, file: &str, types: ColumnTypes) -> Option<GroupId> {
        if types.is_empty() {
            return None;
        }
        // A pipe is judged when its turn comes, and cannot change how earlier files were read.
        let merged = self
            .groups
            .iter_mut()
            .position(|group| group.printed.is_none() && group.types.merge(&types, file));
        Some(GroupId(merged.unwrap_or_else(|| {
            self.groups.push(Group { first_file: file.to_owned(), types, printed: None });
            self.groups.len() - 1
        })))
    }

    /// Returns the types for the second pass over an input. The first call for a group declares its columns and prints
    /// its notes. It blocks, and must not be made on the runtime's thread.
    pub(super) fn declared_types(&mut self, id: Option<GroupId>) -> CommandResult<ColumnTypes> {
        if id.is_some() && !std::mem::replace(&mut self.are_shared, true) {
            let groups = self.groups.iter_mut().map(|group| (&mut group.types, group.first_file.as_str()));
            ColumnTypes::share(&mut groups.collect::<Vec<_>>());
        }
        let Some(group) = id.and_then(|id| self.groups.get_mut(id.0)) else {
            return Ok(ColumnTypes::default());
        };
        if group.printed.is_none() {
            group.types.report_empty_columns();
            let declaration = declare_columns(&self.client, &self.stream, wanted_columns(&group.types));
            let response = self.runtime.block_on(declaration).map_err(|error| error.message);
            let mut notes = adapt_to_table(&mut group.types, response);
            let conflict = |reason| CommandError::new(Exit::Usage, format!("{}: {reason}", group.first_file));
            notes.extend(column_notes(&group.types, &self.stream).map_err(conflict)?);
            for note in &notes {
                self.client.notes.note(&format!("{}: {note}", group.first_file));
            }
            group.printed = Some(notes);
        }
        Ok(group.types.clone())
    }

    /// Prints the notes that arose in a pipe after its first bytes were judged. `types` has seen the whole pipe.
    pub(super) fn print_late_notes(&self, id: Option<GroupId>, types: &ColumnTypes) {
        let Some(group) = id.and_then(|id| self.groups.get(id.0)) else { return };
        let mut types = types.clone();
        types.adapt_to_beginning(&group.types);
        for note in column_notes(&types, &self.stream).unwrap_or_else(|conflict| vec![conflict]) {
            if !group.printed.iter().flatten().any(|printed| *printed == note) {
                self.client.notes.note(&format!("{}: {note}", group.first_file));
            }
        }
    }
}
