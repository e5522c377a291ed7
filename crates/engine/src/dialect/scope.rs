//! `Scope`: the columns that a `FROM` clause makes visible. Names ignore case.

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{Column as PlanColumn, DFSchema, TableReference};
use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{Expr, Ident};

use crate::dialect::syntax::{quoted, with_fields};
use crate::error::{invalid_name, numbered_names, unknown_column};

/// The output of the subquery that stands for a scalar function in `FROM`, until its alias renames it.
pub(super) const SCALAR_COLUMN: &str = "#scalar";

#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    pub(super) columns: Vec<Column>,
}

#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent of each other")]
pub(super) struct Column {
    /// `None` for the merged key of a join with `USING`.
    pub(super) table: Option<String>,
    pub(super) name: String,
    pub(super) data_type: DataType,
    /// The expression that computes it. It spells out each name exactly, so `DataFusion` has no choice to make.
    pub(super) value: Expr,
    /// Whether only `table.name` and `table.*` reach it, as with both sides of a `USING` key.
    pub(super) is_hidden: bool,
    /// Whether only its name reaches it, and no wildcard, as with `tableoid`.
    pub(super) is_system: bool,
    /// Whether an outer join pads its table with NULLs.
    pub(super) is_padded: bool,
    /// Whether the bare name of its table means it too, as for a function in `PostgreSQL`'s `FROM`.
    pub(super) is_whole_row: bool,
}

impl Column {
    pub(super) fn new(table: Option<&TableReference>, field: &Field) -> Column {
        let name = quoted(field.name());
        let value = match table {
            Some(table) => Expr::CompoundIdentifier(
                table.to_vec().iter().map(|part| quoted(part)).chain([name]).collect(),
            ),
            None => Expr::Identifier(name),
        };
        Column {
            table: table.map(|table| table.table().to_owned()),
            name: field.name().clone(),
            data_type: field.data_type().clone(),
            value,
            is_hidden: false,
            is_system: false,
            is_padded: false,
            is_whole_row: false,
        }
    }

    /// Returns whether the column is part of `table.*`, or of `*` if there is no `table`.
    pub(super) fn is_visible_in(&self, table: Option<&Ident>) -> bool {
        match table {
            Some(table) => self.table.as_ref().is_some_and(|own| is_same_name(own, &table.value)),
            None => !self.is_hidden,
        }
    }
}

pub(super) fn is_same_name(name: &str, other: &str) -> bool {
    name.eq_ignore_ascii_case(other) || (!name.is_ascii() && name.to_lowercase() == other.to_lowercase())
}

/// Returns a message and a hint if `written`, which has found the column `found` in another case, is the key of a
/// sibling. After `status`, the key `Status` gets the column `Status_2`.
pub(super) fn other_key<'n>(
    written: &str,
    found: &str,
    siblings: impl Iterator<Item = &'n str>,
) -> Option<(String, String)> {
    // The column with the suffix `_1` has had the name, but not the key.
    let mut others = numbered_names(written, siblings).filter(|name| !name.ends_with("_1"));
    let other = (written != found).then(|| others.next())??;
    Some((
        format!("{written} is ambiguous: the keys {found} and {written} differ only in case"),
        format!("write {other} for the key {written}, or \"{found}\" for the key {found}"),
    ))
}

impl Scope {
    pub(super) fn new(schema: &DFSchema) -> Scope {
        Scope { columns: schema.iter().map(|(table, field)| Column::new(table, field)).collect() }
    }

    pub(super) fn has_table(&self, table: &Ident) -> bool {
        self.columns.iter().any(|column| column.is_visible_in(Some(table)))
    }

    pub(super) fn mark_as_padded(&mut self) {
        for column in &mut self.columns {
            column.is_padded = true;
        }
    }

    /// Returns the index of a column. If several tables have the name, but only one spells it so, that one counts.
    pub(super) fn position(&self, table: Option<&Ident>, name: &Ident) -> Result<Option<usize>> {
        let mut matches: Vec<(usize, &Column)> = self
            .columns
            .iter()
            .enumerate()
            .filter(|(_, column)| is_same_name(&column.name, &name.value) && column.is_visible_in(table))
            .collect();
        if matches.iter().any(|(_, column)| column.name == name.value) {
            matches.retain(|(_, column)| column.name == name.value);
        }
        if matches.len() > 1 {
            let spellings: Vec<String> = matches
                .iter()
                .filter_map(|(_, column)| Some(format!("{}.{}", column.table.as_ref()?, column.name)))
                .collect();
            let message = format!("several tables have a column {}", name.value);
            return Err(invalid_name(name, message, format!("write {}", spellings.join(" or "))));
        }
        if let Some((_, column)) = matches.first() {
            let siblings = self.columns.iter().filter(|other| other.table == column.table);
            if let Some((message, hint)) =
                other_key(&name.value, &column.name, siblings.map(|other| other.name.as_str()))
            {
                return Err(invalid_name(name, message, hint));
            }
        }
        Ok(matches.first().map(|(index, _)| *index))
    }

    /// Resolves `[[[database.]namespace.]table.]column[.field…]`. Returns `None` if the scope has no such column.
    pub(super) fn resolve(&self, path: &[Ident]) -> Result<Option<Expr>> {
        // The number of identifiers before the column's name, by priority.
        for qualifiers in [1, 0, 2, 3] {
            if let Some((qualifiers, [name, fields @ ..])) = path.split_at_checked(qualifiers)
                && let Some(column) =
                    self.position(qualifiers.last(), name)?.and_then(|at| self.columns.get(at))
            {
                return Ok(Some(with_fields(column.value.clone(), fields)));
            }
        }
        let [table] = path else { return Ok(None) };
        let whole_row =
            self.columns.iter().find(|column| column.is_whole_row && column.is_visible_in(Some(table)));
        Ok(whole_row.map(|column| column.value.clone()))
    }

    /// Returns the error for a path that does not resolve.
    pub(super) fn unknown(&self, path: &[Ident]) -> DataFusionError {
        let (table, name) = match path {
            [table, name, ..] if self.has_table(table) => (Some(table), name),
            [name, ..] => (None, name),
            [] => return DataFusionError::Internal("a path is empty".to_owned()),
        };
        let columns = self.columns.iter().filter(|column| column.is_visible_in(table));
        let mut candidates = Vec::new();
        for column in columns.clone() {
            add_field_paths(&column.name, &column.data_type, &mut candidates);
        }
        candidates.extend(
            columns.map(|column| {
                PlanColumn::new(column.table.as_deref().map(TableReference::bare), &column.name)
            }),
        );
        unknown_column(name, candidates)
    }
}

/// Adds a path such as `properties.mag` for each field of a struct, at any depth.
fn add_field_paths(path: &str, data_type: &DataType, paths: &mut Vec<PlanColumn>) {
    let DataType::Struct(fields) = data_type else { return };
    for field in fields {
        let path = format!("{path}.{}", field.name());
        add_field_paths(&path, field.data_type(), paths);
        paths.push(PlanColumn::new_unqualified(path));
    }
}
