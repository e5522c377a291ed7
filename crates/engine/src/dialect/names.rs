//! Case-insensitive name resolution: rewrites each identifier to the exact spelling of the column or table that it
//! refers to.
//!
//! The columns of one table never differ only in case, and an alias takes the spelling of the first column with its
//! name. So a name can be ambiguous only between two tables.

use std::collections::{HashMap, HashSet};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, ExcludeSelectItem, Expr, Ident, ObjectName, ObjectNamePart, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, Statement, TableAlias, TableFactor, Value,
};

use crate::dialect::walk::{Visitor, walk};
use crate::error::invalid_query;

/// A table reference in a query.
pub(crate) struct Relation {
    /// The single identifier, including any namespace, by which the rewritten query refers to the table.
    pub(crate) qualified_name: String,
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
    /// Whether a common table expression (CTE) defines this name.
    pub(crate) is_cte: bool,
}

/// The name of each table, with the names of its columns.
pub(crate) type TableColumns = Vec<(String, Vec<String>)>;

/// The spellings of the column and table names in a statement, keyed by their lowercase form.
#[derive(Default)]
pub(super) struct NameResolver {
    columns: HashMap<String, Vec<String>>,
    tables: HashMap<String, Vec<String>>,
    /// The columns of each table from the server, by the name that the query uses for the table.
    table_columns: TableColumns,
    /// The names of the common table expressions (CTEs).
    cte_names: Vec<String>,
}

/// Returns the table references of a statement, and rewrites each `namespace.name` to one quoted identifier.
pub(crate) fn resolve_relations(statement: &mut Statement) -> Result<Vec<Relation>> {
    struct RelationCollector {
        cte_names: Vec<String>,
        found: Vec<Relation>,
    }

    impl Visitor for RelationCollector {
        fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
            let TableFactor::Table { name: full_name, alias, args: None, .. } = factor else {
                return Ok(());
            };
            let parts: Vec<Ident> =
                full_name.0.iter().filter_map(ObjectNamePart::as_ident).cloned().collect();
            let (namespace, mut name) = match &parts[..] {
                [name] => (None, name.clone()),
                [namespace, name] => (Some(namespace.value.clone()), name.clone()),
                _ => {
                    return Err(invalid_query(format!(
                        "a table is NAME or NAMESPACE.NAME, and not {full_name}"
                    )));
                }
            };
            let cte = match namespace {
                Some(_) => None,
                None => self.cte_names.iter().find(|cte| cte.to_lowercase() == name.value.to_lowercase()),
            };
            let bare_name = cte.unwrap_or(&name.value).clone();
            if let Some(namespace) = &namespace {
                alias.get_or_insert_with(|| new_table_alias(name.clone()));
                name.value = format!("{namespace}.{bare_name}");
            } else {
                name.value.clone_from(&bare_name);
            }
            self.found.push(Relation {
                qualified_name: name.value.clone(),
                namespace,
                name: bare_name,
                is_cte: cte.is_some(),
            });
            *full_name = ObjectName::from(vec![Ident { quote_style: Some('"'), ..name }]);
            Ok(())
        }
    }

    let cte_names = NameResolver::collect(statement, Vec::new())?.cte_names;
    let mut collector = RelationCollector { cte_names, found: Vec::new() };
    walk(statement, &mut collector)?;
    Ok(collector.found)
}

pub(super) fn is_same_name(name: &Ident, other: &Ident) -> bool {
    name.value.to_lowercase() == other.value.to_lowercase()
}

pub(super) fn new_table_alias(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

/// Returns the first of `name`, `name_1`, `name_2` and so on that is not in `taken`, ignoring case, and adds it there.
pub(crate) fn unique_name(name: &str, taken: &mut HashSet<String>) -> String {
    let mut names = [name.to_owned()].into_iter().chain((1..).map(|number| format!("{name}_{number}")));
    names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default()
}

/// Returns the name by which the rest of the query refers to a table: its alias, if it has one.
pub(super) fn visible_name(factor: &TableFactor) -> Option<&Ident> {
    match factor {
        TableFactor::Table { alias: None, name, .. } => name.0.last()?.as_ident(),
        _ => table_alias(factor).map(|alias| &alias.name),
    }
}

fn table_alias(factor: &TableFactor) -> Option<&TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

fn add_spelling(spellings: &mut HashMap<String, Vec<String>>, name: &str) {
    spellings.entry(name.to_lowercase()).or_default().push(name.to_owned());
}

fn add_alias(spellings: &mut HashMap<String, Vec<String>>, name: &Ident) {
    let variants = spellings.entry(name.value.to_lowercase()).or_default();
    variants.push(variants.first().unwrap_or(&name.value).clone());
}

/// Rewrites the identifier `name` to the first of its case variants in `spellings`, unless it already matches one
/// exactly. Returns whether `spellings` has the name.
fn normalize_case(spellings: &HashMap<String, Vec<String>>, name: &mut Ident) -> bool {
    let Some(variants) = spellings.get(&name.value.to_lowercase()) else { return false };
    if !variants.contains(&name.value)
        && let Some(first) = variants.first()
    {
        name.value.clone_from(first);
    }
    true
}

impl NameResolver {
    pub(super) fn collect(statement: &mut Statement, of_tables: TableColumns) -> Result<NameResolver> {
        let mut names = NameResolver { table_columns: of_tables, ..NameResolver::default() };
        for column in names.table_columns.iter().flat_map(|(_, columns)| columns) {
            add_spelling(&mut names.columns, column);
        }
        walk(statement, &mut NameCollector(&mut names))?;
        Ok(names)
    }

    /// Returns how many columns and aliases have this name, ignoring case.
    pub(super) fn definition_count(&self, name: &str) -> usize {
        self.columns.get(&name.to_lowercase()).map_or(0, Vec::len)
    }

    /// Returns the columns of a table, or `None` for a CTE, a subquery or a table function.
    fn columns_of(&self, factor: &TableFactor) -> Option<&[String]> {
        let TableFactor::Table { name, args: None, .. } = factor else { return None };
        let name = name.0.last()?.as_ident().filter(|name| !self.cte_names.contains(&name.value))?;
        self.table_columns.iter().find(|(table, _)| *table == name.value).map(|(_, columns)| &columns[..])
    }

    pub(super) fn has_column(&self, table: &TableFactor, name: &Ident) -> Option<bool> {
        Some(self.columns_of(table)?.iter().any(|column| column.to_lowercase() == name.value.to_lowercase()))
    }

    pub(super) fn column_ident(&self, table: &TableFactor, name: &Ident) -> Ident {
        let columns = self.columns_of(table).unwrap_or_default();
        let spelling = columns.iter().find(|column| column.to_lowercase() == name.value.to_lowercase());
        Ident::with_quote('"', spelling.unwrap_or(&name.value))
    }

    pub(super) fn is_table(&self, name: &Ident) -> bool {
        self.tables.contains_key(&name.value.to_lowercase())
    }

    /// Normalizes the case of the table and column names at the start of a compound identifier such as
    /// `t.customer.city`. Struct fields are left to the planner, which knows their types.
    fn normalize_path<'i>(&self, mut path: impl Iterator<Item = &'i mut Ident>) {
        let Some(first) = path.next() else { return };
        match path.next() {
            Some(second) if normalize_case(&self.tables, first) => normalize_case(&self.columns, second),
            _ => normalize_case(&self.columns, first),
        };
    }

    fn normalize_columns<'n>(&self, names: impl IntoIterator<Item = &'n mut ObjectName>) {
        for name in names {
            self.normalize_path(name.0.iter_mut().filter_map(as_ident_mut));
        }
    }
}

fn as_ident_mut(part: &mut ObjectNamePart) -> Option<&mut Ident> {
    if let ObjectNamePart::Identifier(name) = part { Some(name) } else { None }
}

/// Collects the names that a statement defines.
struct NameCollector<'n>(&'n mut NameResolver);

impl Visitor for NameCollector<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        let Some(with) = &query.with else { return Ok(()) };
        for cte in &with.cte_tables {
            self.0.cte_names.push(cte.alias.name.value.clone());
            for column in &cte.alias.columns {
                add_alias(&mut self.0.columns, &column.name);
            }
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        if let Some(name) = visible_name(factor) {
            add_spelling(&mut self.0.tables, &name.value);
        }
        if let Some(alias) = table_alias(factor) {
            for column in &alias.columns {
                add_alias(&mut self.0.columns, &column.name);
            }
        }
        Ok(())
    }

    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        for item in &select.projection {
            match item {
                SelectItem::ExprWithAlias { alias, .. } => add_alias(&mut self.0.columns, alias),
                SelectItem::UnnamedExpr(expr) if let Some(name) = last_field(expr) => {
                    add_alias(&mut self.0.columns, name);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the last name of a path such as `customer.city` or `items[1].qty`.
pub(super) fn last_field(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::CompoundIdentifier(path) => path.last(),
        Expr::CompoundFieldAccess { access_chain, .. }
            if let Some(AccessExpr::Dot(Expr::Identifier(name))) = access_chain.last() =>
        {
            Some(name)
        }
        _ => None,
    }
}

/// The pass that normalizes the case of identifiers.
impl Visitor for NameResolver {
    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Identifier(name) => self.normalize_path([name].into_iter()),
            Expr::CompoundIdentifier(path) => self.normalize_path(path.iter_mut()),
            Expr::CompoundFieldAccess { root, access_chain } => {
                // In a path such as `a.b[1].c`, the names before the first subscript form an ordinary compound
                // identifier. `DataFusion` needs the later names as string literals.
                if let Expr::Identifier(first) = &**root {
                    let mut path = vec![first.clone()];
                    while let Some(AccessExpr::Dot(Expr::Identifier(next))) = access_chain.first() {
                        path.push(next.clone());
                        access_chain.remove(0);
                        **root = Expr::CompoundIdentifier(path.clone());
                    }
                }
                for step in access_chain {
                    if let AccessExpr::Dot(Expr::Identifier(name)) = step {
                        *step = AccessExpr::Dot(Expr::value(Value::SingleQuotedString(name.value.clone())));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        let Some(with) = &mut query.with else { return Ok(()) };
        for cte in &mut with.cte_tables {
            for column in &mut cte.alias.columns {
                normalize_case(&self.columns, &mut column.name);
            }
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } = factor
        {
            for column in &mut alias.columns {
                normalize_case(&self.columns, &mut column.name);
            }
        }
        Ok(())
    }

    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                normalize_case(&self.columns, alias);
            }
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) = item
            {
                for name in table.0.iter_mut().filter_map(as_ident_mut) {
                    normalize_case(&self.tables, name);
                }
            }
            if let SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) = item {
                match &mut options.opt_exclude {
                    Some(ExcludeSelectItem::Single(name)) => self.normalize_columns([name]),
                    Some(ExcludeSelectItem::Multiple(names)) => self.normalize_columns(names),
                    None => {}
                }
                if let Some(replace) = &mut options.opt_replace {
                    for item in &mut replace.items {
                        normalize_case(&self.columns, &mut item.column_name);
                    }
                }
            }
        }
        Ok(())
    }
}
