//! `FieldIds`: the field id and the type of each column of a plan's tables. Both stay the same when the plan changes,
//! because Iceberg readers find columns by field id, and no engine opens a table in which a column has two types.
//!
//! The store keeps ids and types in numbered *column lists*, each of which extends the previous one. A list is written
//! before the first file that uses its columns. Stores that the first releases of Loghold created
//! (`TypeSet::First`) have lists without types, or no list at all.
//!
//! A table with an inferred schema (a *shape*) has no lists, because each chunk stores its schema. `FieldIds` caches
//! the latest one. A table is identified by its file name, so `table` and `file` are the same string here.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use arrow_schema::{DataType, Field, Fields, Schema, SchemaRef, TimeUnit};
use chunk_store::{Error, Manifest, ManifestChain, Store};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::files::checked_file::stored_schema;

use crate::files::stored_shape::{self, StoredShape};
use crate::inference::id_of;
use crate::plan::Plan;
use crate::rows::tables::schemas;
use crate::values::column::TypeSet;

/// Returns the object name of a column list.
fn object_name(number: u64) -> String {
    format!("manifests/columns-{number}.json")
}

/// The maximum size of a column list, so that a foreign object cannot exhaust the memory.
const OBJECT_BYTES_MAX: u64 = 64 << 20;

/// How many conflicts with other sealers are retried before a transient error is returned.
const CONFLICTS_MAX: usize = 64;

/// How many of the newest files are searched for a column's type, if the store's lists have no types. The last chunk
/// usually has the column.
const SEARCHED_FILES_MAX: usize = 16;

/// The columns of each table, by its file name.
pub(crate) type TableColumns = BTreeMap<String, Vec<TableColumn>>;

/// The file name and the schema of each table.
type FileSchemas = Vec<(String, SchemaRef)>;

/// A column of a table, as `columns-<n>.json` has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TableColumn {
    /// The field id of the items, if the column is a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) element: Option<u32>,
    pub(crate) id: u32,
    pub(crate) name: String,
    /// The column's [`type_name`]. Empty while it is unknown, which only happens in stores of the first releases.
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

/// A stored column list. In version 1, of the first releases, `T` is a column's name, and its field id is its
/// position, counted from 1. In version 2, `T` is a [`TableColumn`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Columns<T> {
    tables: BTreeMap<String, Vec<T>>,
    version: u32,
}

const FORMAT: Format = Format::new("column list", 2);

/// The columns of a store's tables, as of the last column list that was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct FieldIds {
    /// The number of column lists that have been read.
    lists_read: u64,
    /// The types that the store's tables use.
    pub(crate) types: TypeSet,
    pub(crate) tables: TableColumns,
    /// For a table with an inferred schema, which is not in `tables`: the schema as of the last sealed record.
    pub(crate) stored_shape: Option<StoredShape>,
    /// The id of the chunk that `stored_shape` was read from.
    shape_chunk_id: Option<String>,
}

impl FieldIds {
    /// Reads the columns of a store. A store with chunks but no column list was created by the first releases.
    pub(crate) fn of(chain: &ManifestChain) -> Result<FieldIds, Error> {
        let types = if chain.last().is_some() { TypeSet::First } else { TypeSet::Common };
        let mut ids = FieldIds { types, ..FieldIds::default() };
        ids.refresh(chain.store())?;
        Ok(ids)
    }

    /// Like [`FieldIds::of`], and checks that no column list is missing that the last chunk needs.
    pub(crate) fn checked(chain: &ManifestChain) -> Result<FieldIds, Error> {
        let ids = FieldIds::of(chain)?;
        ids.ensure_complete(chain, 1)?;
        Ok(ids)
    }

    /// Reads the inferred schema of the last live chunk, unless it is cached.
    fn refresh_shape(&mut self, chain: &ManifestChain) -> Result<(), Error> {
        if let Some(last) = chain.last_live().filter(|last| Some(&last.chunk) != self.shape_chunk_id.as_ref())
        {
            self.stored_shape = StoredShape::of(chain.store(), last)?;
            self.shape_chunk_id = Some(last.chunk.clone());
        }
        Ok(())
    }

    /// Caches a chunk's inferred schema if that chunk is the last live one, so that the schema need not be read.
    pub(crate) fn remember_shape(
        &mut self,
        chain: &ManifestChain,
        chunk: &str,
        stored_shape: Option<&StoredShape>,
    ) {
        if chain.last_live().is_some_and(|last| last.chunk == chunk) {
            self.stored_shape = stored_shape.cloned();
            self.shape_chunk_id = Some(chunk.to_owned());
        }
    }

    /// Loads the inferred schema for the next records: the store's, or a new one with the plan's pins.
    ///
    /// # Errors
    /// [`Error::Plan`] if plan and store disagree on the table with an inferred schema. Errors of the store are
    /// passed on.
    pub(crate) fn begin_shape(&mut self, chain: &ManifestChain, plan: &Plan) -> Result<(), Error> {
        plan.ensure_auto_is_valid()?;
        self.refresh_shape(chain)?;
        let plan_file = plan.auto_table().map(|table| &table.file);

        // Start from the plan's initial schema if the store is new, or has lost all chunks and their schema with them.
        if chain.last_live().is_none()
            && chain.head().is_none_or(|head| head.version >= stored_shape::VERSION)
        {
            let initial_shape = |file: &String| StoredShape {
                file: file.clone(),
                generation: chain.head().and_then(stored_shape::generation).unwrap_or(1),
                shape: plan.first_shape().into(),
            };
            self.stored_shape = plan_file.map(initial_shape);
        }

        let what = match &self.stored_shape {
            stored_shape if stored_shape.as_ref().map(|stored_shape| &stored_shape.file) == plan_file => {
                return Ok(());
            }
            Some(stored_shape) => {
                format!("the store has a single table, {}, with columns = \"auto\"", stored_shape.file)
            }
            None => {
                "the store's tables have columns defined by a plan, so \"auto\" needs a new store".to_owned()
            }
        };
        Err(Error::plan("table.columns", what))
    }

    /// Checks that the lists have every column of the newest `chunk_count` chunks. If not, a list is lost, and the next
    /// one could give its field ids to other columns.
    fn ensure_complete(&self, chain: &ManifestChain, chunk_count: usize) -> Result<(), Error> {
        for chunk in chain
            .live()
            .into_iter()
            .rev()
            .take(chunk_count)
            .filter(|chunk| chunk.version < stored_shape::VERSION)
        {
            for file in chunk.files.keys() {
                match stored_schema(chain.store(), chunk, file) {
                    Ok(schema) => self.ensure_listed(chain.store(), chunk, file, &schema)?,
                    // A lost file is reported to its readers, and says nothing about the columns.
                    Err(Error::Damaged { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Checks that the sequence of column lists has no gap.
    pub(crate) fn ensure_no_gap(&self, store: &Store) -> Result<(), Error> {
        let list_number = |name: &String| name.strip_circumfix("columns-", ".json")?.parse::<u64>().ok();
        let highest = store.place().list("manifests", "columns")?.iter().filter_map(list_number).max();
        let next_name = object_name(self.lists_read + 1);
        match highest.filter(|highest| *highest > self.lists_read + 1) {
            // Other sealers may have written both lists since the last refresh.
            Some(highest) if store.place().get(&next_name, OBJECT_BYTES_MAX)?.is_none() => Err(
                Error::damaged(next_name, format!("it is missing, although {} exists", object_name(highest))),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that each column of a file that has a field id is listed with that id and its type.
    pub(crate) fn ensure_listed(
        &self,
        store: &Store,
        chunk: &Manifest,
        file: &str,
        schema: &Schema,
    ) -> Result<(), Error> {
        // A footer has no checksum, so the list is blamed only if the file matches its digest.
        self.compare_with_list(chunk, file, schema)
            .or_else(|error| store.read_file(chunk, file).and(Err(error)))
    }

    fn compare_with_list(&self, chunk: &Manifest, file: &str, schema: &Schema) -> Result<(), Error> {
        let columns = self.tables.get(file).map_or_default(Vec::as_slice);
        for field in schema.fields() {
            let Some(id) = field.metadata().get(PARQUET_FIELD_ID_META_KEY) else { continue };
            let name = field.name();
            let kind = type_name(field.data_type());
            let path = chunk.object_name(file);
            let Some(column) = columns.iter().find(|column| column.name == *name) else {
                let what =
                    format!("it is missing: {path} has the column {name}, which no other object lists");
                return Err(Error::damaged(object_name(self.lists_read + 1), what));
            };
            // In stores of the first releases a column could change its type.
            if column.id.to_string() != *id || (self.types == TypeSet::Common && column.kind != kind) {
                let listed =
                    format!("it lists the column {name} with id {} and type {}", column.id, column.kind);
                let what = format!("{listed}, but {path} has id {id} and type {kind}");
                return Err(Error::damaged(object_name(self.lists_read), what));
            }
        }
        Ok(())
    }

    /// Reads the newer column lists or the newer inferred schema, and fills in the missing column types.
    pub(crate) fn refreshed(mut self, chain: &ManifestChain) -> Result<FieldIds, Error> {
        self.refresh_shape(chain)?;
        if self.stored_shape.is_none() {
            self.refresh(chain.store())?;
        }
        self.read_types(chain, |_, _| true)?;
        Ok(self)
    }

    /// Assigns field ids to a plan's columns as sealing would now, without writing to the store.
    ///
    /// # Errors
    /// Those of [`FieldIds::add_columns`].
    pub(crate) fn preview_columns(&mut self, chain: &ManifestChain, plan: &Plan) -> Result<(), Error> {
        self.begin_shape(chain, plan)?;
        let wanted = schemas(plan, self.types);
        if let Some(tables) = self.with_columns(chain, &wanted)? {
            self.tables = tables;
        }
        Ok(())
    }

    /// Assigns a field id to each new column of the `wanted` files, and writes the new column list to the store. The
    /// files' schemas depend on the store's [`TypeSet`].
    ///
    /// # Errors
    /// [`Error::Plan`] when a column has another type than in the sealed chunks.
    pub(crate) fn add_columns(
        &mut self,
        chain: &ManifestChain,
        wanted: impl Fn(TypeSet) -> FileSchemas,
    ) -> Result<(), Error> {
        let store = chain.store();
        for _ in 0..CONFLICTS_MAX {
            // Meanwhile, a sealer of the first releases may have initialized the store, which changes the type set.
            let wanted = wanted(self.types);
            let Some(tables) = self.with_columns(chain, &wanted)? else { return Ok(()) };
            let lists_read_before = self.lists_read;
            // Write a list only if the refresh finds no newer one. The next iteration then finds nothing to add.
            self.refresh(store)?;
            if self.lists_read == lists_read_before {
                self.ensure_no_gap(store)?;
                self.ensure_complete(chain, SEARCHED_FILES_MAX)?;
                // This is a conditional put. If another sealer wins, its list is read next.
                store.place().put_new(&object_name(self.lists_read + 1), self.encode(tables).into())?;
                self.refresh(store)?;
            }
        }
        let what = "assigning column ids: too many conflicts with other writers".to_owned();
        Err(Error::Store { what, is_transient: true })
    }

    /// Reads the column lists that were written since the last refresh.
    fn refresh(&mut self, store: &Store) -> Result<(), Error> {
        loop {
            let name = object_name(self.lists_read + 1);
            let Some(bytes) = store.place().get(&name, OBJECT_BYTES_MAX)? else { return Ok(()) };
            let (types, tables) = decode(&bytes).map_err(|error| Error::undecodable(&name, error))?;
            let has_same_types = self.lists_read == 0 || types == self.types;
            if !has_same_types
                || !self.tables.iter().all(|(table, columns)| extends(columns, tables.get(table)))
            {
                return Err(Error::damaged(name, "it does not follow the one before"));
            }
            self.lists_read += 1;
            self.types = types;
            self.tables = tables;
        }
    }

    /// Reads the missing types of the wanted columns from Parquet footers. The lists of the first releases have no
    /// types.
    fn read_types(
        &mut self,
        chain: &ManifestChain,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<(), Error> {
        if self.types != TypeSet::First {
            return Ok(());
        }

        for (table, columns) in &mut self.tables {
            let is_unknown = |column: &TableColumn| column.kind.is_empty() && is_wanted(table, &column.name);
            let chunks = chain.live().into_iter().rev().filter(|chunk| chunk.files.contains_key(table));
            for chunk in chunks.take(SEARCHED_FILES_MAX) {
                if !columns.iter().any(is_unknown) {
                    break;
                }
                let file_schema = stored_schema(chain.store(), chunk, table)?;
                for column in columns.iter_mut().filter(|column| column.kind.is_empty()) {
                    if let Ok(field) = file_schema.field_with_name(&column.name) {
                        column.kind = type_name(field.data_type());
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the tables with these columns added; `None` if there is no new column.
    fn with_columns(
        &mut self,
        chain: &ManifestChain,
        wanted: &FileSchemas,
    ) -> Result<Option<TableColumns>, Error> {
        let is_wanted = |table: &str, column: &str| {
            wanted.iter().any(|(file, schema)| file == table && schema.column_with_name(column).is_some())
        };
        self.read_types(chain, is_wanted)?;

        let mut tables = self.tables.clone();
        let mut has_new_column = false;
        for (table, schema) in wanted {
            let columns = tables.entry(table.clone()).or_default();
            for field in schema.fields() {
                let kind = type_name(field.data_type());
                if let Some(column) = columns
                    .iter_mut()
                    .find(|column| column.name.to_lowercase() == field.name().to_lowercase())
                {
                    column.check_same(table, field.name(), &kind)?;
                    continue;
                }

                // A list column uses two ids: its own, and the next one for its items.
                let next_id =
                    columns.iter().map(|column| column.element.unwrap_or(column.id)).max().unwrap_or(0) + 1;
                let element = matches!(field.data_type(), DataType::List(_)).then_some(next_id + 1);
                // Version 1 has no field ids for list items.
                let element = element.filter(|_| self.types == TypeSet::Common);
                has_new_column = true;
                columns.push(TableColumn { element, id: next_id, name: field.name().clone(), kind });
            }
        }
        Ok(has_new_column.then_some(tables))
    }

    /// Returns a table's schema with the field ids of its columns.
    pub(crate) fn number(&self, table: &str, schema: &Schema) -> SchemaRef {
        let columns = self.tables.get(table).map_or_default(Vec::as_slice);
        let fields = schema.fields().iter().map(|field| {
            let column = columns.iter().find(|column| column.name == *field.name());
            let field = Field::clone(field);
            let field = match (field.data_type(), column.and_then(|column| column.element)) {
                (DataType::List(items), Some(element)) => {
                    let items = Field::clone(items).with_metadata(field_id_metadata(element));
                    field.with_data_type(DataType::List(Arc::new(items)))
                }
                _ => field,
            };
            field.with_metadata(column.map_or_default(|column| field_id_metadata(column.id)))
        });
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Returns JSON in one line, with sorted keys.
    fn encode(&self, tables: TableColumns) -> Vec<u8> {
        let bytes = match self.types {
            TypeSet::First => {
                let names =
                    |columns: Vec<TableColumn>| columns.into_iter().map(|column| column.name).collect();
                let tables: BTreeMap<String, Vec<String>> =
                    tables.into_iter().map(|(table, columns)| (table, names(columns))).collect();
                serde_json::to_vec(&Columns { tables, version: 1 })
            }
            TypeSet::Common => serde_json::to_vec(&Columns { tables, version: 2 }),
        };
        let mut bytes = bytes.expect("texts and numbers become JSON");
        bytes.push(b'\n');
        bytes
    }
}

fn field_id_metadata(id: u32) -> HashMap<String, String> {
    HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())])
}

impl TableColumn {
    /// Returns the scalar columns outside lists, breadth first. A struct's fields have dotted names.
    pub(crate) fn scalars_of(fields: &Fields) -> Vec<TableColumn> {
        let mut columns = Vec::new();
        let mut queue = VecDeque::from([(String::new(), fields)]);
        while let Some((name_prefix, fields)) = queue.pop_front() {
            for field in fields {
                let name = format!("{name_prefix}{}", field.name());
                match (field.data_type(), id_of(field)) {
                    (DataType::Struct(struct_fields), _) => queue.push_back((name + ".", struct_fields)),
                    (DataType::List(_), _) | (_, None) => {}
                    (data_type, Some(id)) => {
                        columns.push(TableColumn { element: None, id, name, kind: type_name(data_type) });
                    }
                }
            }
        }
        columns
    }

    /// Checks that a plan uses this column with the same name and type.
    fn check_same(&self, table: &str, name: &str, kind: &str) -> Result<(), Error> {
        let key = |part| format!("table.columns.{part} of {name} in {table}");
        if self.name != name {
            let what = format!(
                "the sealed chunks name it {}, and SQL names are case-insensitive: keep that name, and set its \
                 source path with `from`",
                self.name
            );
            return Err(Error::plan(key("name"), what));
        }
        if !self.kind.is_empty() && self.kind != kind {
            let what = format!(
                "the sealed chunks have the type {}, and engines cannot open a table with both that type and \
                 {kind}: rename the column, and set its source path with `from`",
                self.kind
            );
            return Err(Error::plan(key("type"), what));
        }
        Ok(())
    }
}

/// Returns whether a table's later columns begin with all of its earlier ones, in the same order.
fn extends(earlier_columns: &[TableColumn], later_columns: Option<&Vec<TableColumn>>) -> bool {
    let is_same = |(one, other): (&TableColumn, &TableColumn)| {
        (one.id, one.element, &one.name) == (other.id, other.element, &other.name)
    };
    later_columns.is_some_and(|later_columns| {
        later_columns.len() >= earlier_columns.len() && earlier_columns.iter().zip(later_columns).all(is_same)
    })
}

/// Parses a column list of either version.
fn decode(bytes: &[u8]) -> Result<(TypeSet, TableColumns), DecodeError> {
    if FORMAT.version_of(bytes)? > 1 {
        let Columns { tables, .. } = FORMAT.parse(bytes)?;
        return Ok((TypeSet::Common, tables));
    }
    let Columns::<String> { tables, .. } = FORMAT.parse(bytes)?;
    let column = |(id, name)| TableColumn { element: None, id, name, kind: String::new() };
    let to_columns = |names: Vec<String>| (1..).zip(names).map(column).collect();
    Ok((TypeSet::First, tables.into_iter().map(|(table, names)| (table, to_columns(names))).collect()))
}

/// Returns a type's name in a column list. It describes the stored values, and not the unit of the input.
pub(crate) fn type_name(data_type: &DataType) -> String {
    match data_type {
        DataType::Boolean => "bool".to_owned(),
        DataType::Int64 => "i64".to_owned(),
        DataType::UInt32 => "u32".to_owned(),
        DataType::UInt64 => "u64".to_owned(),
        DataType::Float64 => "f64".to_owned(),
        DataType::Utf8 => "utf8".to_owned(),
        DataType::Binary | DataType::LargeBinary => "binary".to_owned(),
        DataType::Date32 => "date".to_owned(),
        DataType::Timestamp(TimeUnit::Second, _) => "timestamp_s".to_owned(),
        DataType::Timestamp(TimeUnit::Millisecond, _) => "timestamp_ms".to_owned(),
        DataType::Timestamp(TimeUnit::Microsecond, _) => "timestamp_us".to_owned(),
        DataType::Timestamp(TimeUnit::Nanosecond, _) => "timestamp_ns".to_owned(),
        DataType::Decimal128(precision, scale) => format!("decimal({precision}, {scale})"),
        DataType::List(items) => format!("list({})", type_name(items.data_type())),
        other => other.to_string(),
    }
}
