//! Reads the input of one `append` for the table that exists: finds the columns of each header, and declares the new ones
//! before their records are sent. Its requests block, and must not be made on the runtime's thread.

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use api::reports::column_plan::{ColumnPlan, column_notes, csv_header, lookup_failure, rename_csv};
use api::reports::columns::Columns as ColumnsResponse;
use api::reports::columns::{ColumnType, ColumnsMode, ColumnsRequest, Comparison, DECLARED_COLUMNS_MAX};
use api::reports::stream::StreamReport;
use bytes::Bytes;
use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use intake::{ColumnTypes, Format};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use sealer::{Kind, Pin, Shape};
use tokio::runtime::Handle;

use crate::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::dependents::warn_of_affected;
use crate::load::input::{CsvGroup, Input, record_bytes_max};
use crate::load::options::{LoadOptions, TEXT};
use crate::load::path_values::{Additions, PathValue, name_conflict};
use crate::parquet::{ParquetLoad, conflict_notes, listed};

/// How long a request is retried if the load can do without it. It may need the store, which an append does not.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout of a comparison that only gives notes. It is not retried.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each kind of request has two")]
pub(super) struct Columns {
    client: ApiClient,
    stream: String,
    runtime: Handle,
    /// Whether the load fails if a request does.
    is_required: bool,
    has_failed: bool,
    /// The same for comparisons.
    is_comparison_required: bool,
    has_comparison_failed: bool,
    pub(super) plan: ColumnPlan,
    /// Whether each value of the Parquet files has a column of its own type.
    pub(super) parquet_fits: bool,
    /// The columns that each distinct header has found.
    headers: HashMap<Vec<String>, Vec<ColumnType>>,
    /// The paths of those that the table lacks.
    absent: BTreeSet<String>,
    groups: Vec<Group>,
    /// A value of each column that paths add, and the notes on them.
    added_values: Vec<PathValue>,
    path_notes: BTreeSet<String>,
}

#[derive(Debug)]
struct Group {
    first_file: String,
    types: ColumnTypes,
    /// The notes that were printed. `None` until the columns are planned.
    printed: Option<Vec<String>>,
    representatives: OnceCell<Option<Vec<Vec<u8>>>>,
}

impl Columns {
    pub(super) fn new(
        client: &ApiClient,
        runtime: &Handle,
        options: &LoadOptions,
        inputs: &[&Input],
    ) -> Columns {
        let files = || inputs.iter().filter_map(|input| input.file.as_ref());
        let has_trial = options.needs_trial() && files().next().is_some();
        let is_required = has_trial || files().any(|file| file.is_parquet);
        let mut client = client.clone();
        if !is_required {
            client.retry_timeout = client.retry_timeout.min(OPTIONAL_TIMEOUT);
        }
        Columns {
            client,
            stream: options.stream.clone(),
            runtime: runtime.clone(),
            is_required,
            has_failed: false,
            is_comparison_required: has_trial || options.parse.is_some(),
            has_comparison_failed: false,
            plan: ColumnPlan::default(),
            parquet_fits: false,
            headers: HashMap::new(),
            absent: BTreeSet::new(),
            groups: Vec::new(),
            added_values: Vec::new(),
            path_notes: BTreeSet::new(),
        }
    }

    /// Returns the column that each path of a header finds, or none if the lookup has failed.
    pub(super) fn match_header(&mut self, mut paths: Vec<String>) -> CommandResult<Vec<ColumnType>> {
        paths.truncate(DECLARED_COLUMNS_MAX);
        if paths.is_empty() || self.has_failed {
            return Ok(Vec::new());
        }
        if let Some(found) = self.headers.get(&paths) {
            return Ok(found.clone());
        }
        let columns = paths.iter().map(|path| ColumnType::new(path.clone(), None)).collect();
        let earlier = self.absent.iter().take(DECLARED_COLUMNS_MAX).cloned().collect();
        let found = match self.request(&ColumnsRequest { columns, mode: ColumnsMode::Match, earlier }) {
            Ok(response) => response.columns,
            Err(failure) if self.is_required => return Err(failure),
            Err(failure) => {
                self.client.notes.note(&lookup_failure(&failure.message));
                self.has_failed = true;
                Vec::new()
            }
        };
        self.plan.add_found(&found);
        self.absent
            .extend(found.iter().filter(|column| column.kind.is_none()).map(|column| column.path.clone()));
        self.headers.insert(paths, found.clone());
        Ok(found)
    }

    /// Looks up exactly these paths. Returns `None` if the server is too old, or if the load can do without the response.
    pub(super) fn compare(
        &mut self,
        paths: &[String],
    ) -> CommandResult<Option<(Vec<ColumnType>, Comparison)>> {
        if self.has_comparison_failed {
            return Ok(None);
        }
        let columns = paths.iter().map(|path| ColumnType::new(path.clone(), None)).collect();
        let request = ColumnsRequest { columns, mode: ColumnsMode::Schema, earlier: Vec::new() };
        let response = if self.is_comparison_required {
            Some(self.request(&request)?)
        } else {
            let mut client = self.client.clone();
            client.retry_timeout = Duration::ZERO;
            let note = |failure: &CommandError| {
                client
                    .notes
                    .note(&format!("the columns are not compared with the table's: {}", failure.message));
            };
            self.request_with(&client, &request, Some(COMPARISON_TIMEOUT)).inspect_err(note).ok()
        };
        let found = response.and_then(|response| Some((response.columns, response.comparison?)));
        self.has_comparison_failed = found.is_none();
        Ok(found)
    }

    /// Sets the pin that parses the lines of a new stream.
    pub(super) fn pin_lines(&self, pin: &Pin) -> CommandResult<()> {
        let kind = pin.type_text();
        let request = || {
            let query = [("column", TEXT), ("type", &kind)];
            self.client.stream_request(Method::PUT, &[&self.stream, "pins"], &query).timeout(RESPONSE_TIMEOUT)
        };
        let response = self.runtime.block_on(self.client.fetch_json::<StreamReport>(request));
        response.map(|stream| warn_of_affected(&stream.affected)).map_err(|failure| match failure.cause {
            Cause::MissingScope => {
                failure.hint("set the pin once with another token; --parse then leaves it alone")
            }
            _ => failure,
        })
    }

    /// Gives the columns of CSV, and the values of its path, the keys of the table's columns.
    pub(super) fn match_csv(&mut self, input: &mut Input, types: &mut ColumnTypes) -> CommandResult<()> {
        let found = self.match_header(csv_header(types))?;
        rename_csv(types, &found);
        self.match_path_values(input, &types.names().map(str::to_owned).collect::<Vec<_>>())
    }

    /// Adds what the first pass has found in CSV, after [`Columns::match_csv`]. Returns `None` for other input.
    pub(super) fn add_csv(&mut self, input: &Input, types: ColumnTypes) -> CommandResult<Option<CsvGroup>> {
        if types.is_empty() {
            return Ok(None);
        }
        let file = input.name();
        // Each file is compared with the table by itself, because the dates of two files may contradict each other.
        let mut alone = types.clone();
        self.plan.adapt_csv(&mut alone);
        column_notes(&alone, &self.stream)
            .map_err(|reason| CommandError::usage(format!("{file}: {reason}")))?;
        let merged = self
            .groups
            .iter_mut()
            .position(|group| group.printed.is_none() && group.types.merge(&types, &file));
        Ok(Some(CsvGroup(merged.unwrap_or_else(|| {
            self.groups.push(Group {
                first_file: file,
                types,
                printed: None,
                representatives: OnceCell::new(),
            });
            self.groups.len() - 1
        }))))
    }

    /// Finds the columns for the values of a file's path, and removes those that its header has itself.
    pub(super) fn match_path_values(&mut self, input: &mut Input, header: &[String]) -> CommandResult<()> {
        let found =
            self.match_header(input.path_values.iter().map(|value| Pin::path_of_key(&value.key)).collect())?;
        for (value, column) in input.path_values.iter_mut().zip(found) {
            value.key = column.keys.into_iter().next().unwrap_or(std::mem::take(&mut value.key));
        }
        let mut taken = header.to_vec();
        for value in std::mem::take(&mut input.path_values) {
            if !taken.contains(&value.key) {
                taken.push(value.key.clone());
                input.path_values.push(value);
            } else if value.is_file_name {
                return Err(CommandError::usage(format!("{}: {}", input.name(), name_conflict(&value.key))));
            } else {
                let key = value.key;
                self.path_notes.insert(format!(
                    "the directories {key}=… are ignored where a file has that column itself"
                ));
            }
        }
        Ok(())
    }

    /// Notes that the load needs the columns for the values of a file's path.
    pub(super) fn add_path_values(&mut self, values: &[PathValue]) {
        for value in values {
            if self.added_values.iter().all(|column| column.key != value.key) {
                self.added_values.push(value.clone());
            }
        }
    }

    /// Returns what adds the values of a file's path to its records. `format` is `None` for Parquet.
    pub(super) fn additions(&self, input: &Input, format: Option<Format>) -> Additions {
        let has_numbers = |value: &PathValue| {
            let stored = self.plan.get(&Pin::path_of_key(&value.key)).and_then(|column| column.kind.as_ref());
            match stored {
                Some(kind) => ["long", "double", "decimal"].iter().any(|name| kind.starts_with(name)),
                None => value.kind == Some(Kind::Long),
            }
        };
        Additions::new(&input.path_values, format, record_bytes_max(), has_numbers)
    }

    /// Plans the columns of the files that were added since the last call, and prints the notes on them.
    pub(super) fn plan_added(&mut self, parquet: Option<&ParquetLoad>) -> CommandResult<()> {
        let notes = self.client.notes.clone();
        let wanted = parquet.map_or_default(ParquetLoad::columns);
        for column in &wanted {
            if let Some(kind) = &column.kind {
                self.plan.offer(&column.path, kind);
            }
            self.plan.want(column.clone(), column.kind.is_some());
        }
        let conflicts = conflict_notes(&wanted, &self.plan);
        let is_declared = |column: &ColumnType| self.plan.get(&column.path).is_some();
        self.parquet_fits = conflicts.is_empty()
            && wanted.iter().all(is_declared)
            && parquet.is_some_and(ParquetLoad::fits_own_types);
        for note in conflicts {
            notes.note(&note);
        }

        let added = self.groups.iter_mut().filter(|group| group.printed.is_none());
        ColumnTypes::share(
            &mut added.map(|group| (&mut group.types, group.first_file.as_str())).collect::<Vec<_>>(),
        );
        for group in self.groups.iter_mut().filter(|group| group.printed.is_none()) {
            self.plan.want_csv(&mut group.types);
            let file = &group.first_file;
            let printed = column_notes(&group.types, &self.stream);
            let printed =
                printed.map_err(|reason| CommandError::new(Exit::Usage, format!("{file}: {reason}")))?;
            for note in &printed {
                notes.note(&format!("{file}: {note}"));
            }
            group.printed = Some(printed);
        }

        let partitions =
            self.added_values.iter().filter(|column| !column.is_file_name).map(|column| column.key.clone());
        let partitions: BTreeSet<String> = partitions.collect();
        if !partitions.is_empty() {
            notes.note(&format!(
                "key=value directories become columns: {}",
                listed(partitions.into_iter().collect())
            ));
        }
        for PathValue { key, kind, .. } in std::mem::take(&mut self.added_values) {
            self.plan.want(ColumnType::new(Pin::path_of_key(&key), kind.map(String::from)), kind.is_some());
        }
        for note in &self.path_notes {
            notes.note(note);
        }
        Ok(())
    }

    /// Declares the planned columns, and adapts the conversion of CSV if one has not got its type. Returns false if another
    /// producer was faster, so that the input has to be compared with the table again.
    pub(super) fn declare(&mut self) -> CommandResult<bool> {
        let columns: Vec<_> = self.plan.new_columns().iter().take(DECLARED_COLUMNS_MAX).cloned().collect();
        if columns.is_empty() {
            return Ok(true);
        }
        let response =
            match self.request(&ColumnsRequest { columns, mode: ColumnsMode::Guess, earlier: Vec::new() }) {
                Err(failure) if self.is_required => return Err(failure),
                response => response.map(|response| response.columns).map_err(|failure| failure.message),
            };
        let is_outdated = response.as_ref().is_ok_and(|declared| self.plan.is_outdated_by(declared));
        if let Some(note) = self.plan.add_declared(response) {
            self.client.notes.note(&note);
        }
        for group in &mut self.groups {
            self.plan.adapt_csv(&mut group.types);
        }
        Ok(!is_outdated)
    }

    /// Widens columns, and waits until their rows are rewritten.
    pub(super) fn widen(&self, widenings: &[(String, Kind)]) -> CommandResult<()> {
        for (path, kind) in widenings {
            self.client
                .notes
                .note(&format!("the column {path} is widened to {kind}, which rewrites the table"));
            let columns = vec![ColumnType::new(path.clone(), Some(kind.to_string()))];
            self.request(&ColumnsRequest { columns, mode: ColumnsMode::Widen, earlier: Vec::new() })?;
        }
        Ok(())
    }

    /// Returns the table's schema for the columns that were looked up, and for these top-level `keys`.
    pub(super) fn schema(&self, keys: impl Iterator<Item = String>) -> CommandResult<Shape> {
        let mut paths: BTreeSet<String> = keys.map(|key| Pin::path_of_key(&key)).collect();
        paths.extend(self.plan.paths().cloned());
        let paths = [TEXT.to_owned()].into_iter().chain(paths).take(DECLARED_COLUMNS_MAX);
        let columns = paths.map(|path| ColumnType::new(path, None)).collect();
        let response =
            self.request(&ColumnsRequest { columns, mode: ColumnsMode::Schema, earlier: Vec::new() })?;
        serde_json::from_value(response.schema.unwrap_or_default())
            .map_err(|error| self.client.unexpected_response(&error.to_string()))
    }

    /// Begins anew for a pipe, whose turn has come. The records of earlier inputs have made columns.
    pub(super) fn forget_lookups(&mut self) {
        (self.plan, self.headers, self.path_notes) = Default::default();
    }

    /// Plans and declares the columns of a pipe. `types` has what its beginning shows.
    pub(super) fn prepare_pipe(
        &mut self,
        input: &Input,
        format: Format,
        types: ColumnTypes,
    ) -> CommandResult<(Option<CsvGroup>, Additions)> {
        let group = self.add_csv(input, types)?;
        self.add_path_values(&input.path_values);
        self.plan_added(None)?;
        if !self.declare()? {
            column_notes(&self.csv_types(group), &self.stream)
                .map_err(|reason| CommandError::usage(format!("{}: {reason}", input.name())))?;
        }
        Ok((group, self.additions(input, Some(format))))
    }

    /// Returns the types for the second pass over CSV.
    pub(super) fn csv_types(&self, group: Option<CsvGroup>) -> ColumnTypes {
        group.and_then(|group| self.groups.get(group.0)).map_or_default(|group| group.types.clone())
    }

    /// Returns records that fit the table only if all those of a group do.
    pub(super) fn representatives(&self, group: CsvGroup) -> Option<&[Vec<u8>]> {
        let group = self.groups.get(group.0)?;
        group.representatives.get_or_init(|| group.types.representatives()).as_deref()
    }

    /// Prints the notes that arose in a pipe after its first bytes were judged. `types` has seen the whole pipe.
    pub(super) fn print_late_notes(&self, group: Option<CsvGroup>, types: &ColumnTypes) {
        let Some(group) = group.and_then(|group| self.groups.get(group.0)) else { return };
        let mut types = types.clone();
        if !group.types.is_complete() {
            types.adapt_to_beginning(&group.types);
        }
        for note in column_notes(&types, &self.stream).unwrap_or_else(|conflict| vec![conflict]) {
            if !group.printed.iter().flatten().any(|printed| *printed == note) {
                self.client.notes.note(&format!("{}: {note}", group.first_file));
            }
        }
    }

    /// Lets the server convert its unsealed records while the files are parsed. The first lookup would wait for that.
    pub(super) fn prefetch(&self) {
        let request = ColumnsRequest { columns: Vec::new(), mode: ColumnsMode::Schema, earlier: Vec::new() };
        let body = serde_json::to_vec(&request).expect("strings can be serialized");
        let builder = self.client.stream_request(Method::POST, &[&self.stream, "columns"], &[]);
        let builder = builder.header(CONTENT_TYPE, "application/json").body(body).timeout(RESPONSE_TIMEOUT);
        // That lookup also reports any failure.
        self.runtime.spawn(async move { builder.send().await });
    }

    fn request(&self, request: &ColumnsRequest) -> CommandResult<ColumnsResponse> {
        // A rewrite takes as long as the table is large.
        let timeout = (request.mode != ColumnsMode::Widen).then_some(RESPONSE_TIMEOUT);
        self.request_with(&self.client, request, timeout)
    }

    fn request_with(
        &self,
        client: &ApiClient,
        request: &ColumnsRequest,
        timeout: Option<Duration>,
    ) -> CommandResult<ColumnsResponse> {
        let body = Bytes::from(serde_json::to_vec(request).expect("strings can be serialized"));
        let build = || {
            let builder = client.stream_request(Method::POST, &[&self.stream, "columns"], &[]);
            let builder = builder.header(CONTENT_TYPE, "application/json").body(body.clone());
            if let Some(timeout) = timeout { builder.timeout(timeout) } else { builder }
        };
        self.runtime.block_on(client.fetch_json(build))
    }
}
