//! The names in a query. Upper and lower case do not count, so each name gets the spelling of what it means.
//!
//! The names of a table's columns differ in more than case. An alias takes the spelling of the first column of its name,
//! so only two tables can make a name unclear.

use std::collections::{HashMap, HashSet};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, ExcludeSelectItem, Expr, Ident, ObjectName, ObjectNamePart, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, Statement, TableAlias, TableFactor, Value,
};

use crate::dialect::walk::{Visitor, walk};
use crate::fault::wrong;

/// A table that a query names.
pub(crate) struct Relation {
    /// The one name under which the query has it now.
    pub(crate) spelled: String,
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
    /// Whether a `WITH` defines this name.
    pub(crate) is_defined: bool,
}

pub(crate) type Columns = Vec<(String, Vec<String>)>;

/// The spellings of names, by their lower case.
#[derive(Default)]
pub(super) struct Names {
    columns: HashMap<String, Vec<String>>,
    tables: HashMap<String, Vec<String>>,
    /// The columns of each table of the daemon, by the name that the query has for it.
    of_tables: Columns,
    /// The names that `WITH` defines.
    defined: Vec<String>,
}

/// Returns the tables that a statement names, and joins each one's namespace and name into one.
pub(crate) fn relations(statement: &mut Statement) -> Result<Vec<Relation>> {
    struct Relations(Vec<String>, Vec<Relation>);

    impl Visitor for Relations {
        fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
            let TableFactor::Table { name: whole, alias, args: None, .. } = factor else {
                return Ok(());
            };
            let parts: Vec<Ident> = whole.0.iter().filter_map(ObjectNamePart::as_ident).cloned().collect();
            let (namespace, mut name) = match &parts[..] {
                [name] => (None, name.clone()),
                [namespace, name] => (Some(namespace.value.clone()), name.clone()),
                _ => {
                    return Err(wrong(format!("a table is NAME or NAMESPACE.NAME, and not {whole}")));
                }
            };
            let defined = self
                .0
                .iter()
                .find(|own| namespace.is_none() && own.to_lowercase() == name.value.to_lowercase());
            let plain = defined.unwrap_or(&name.value).clone();
            if let Some(namespace) = &namespace {
                alias.get_or_insert_with(|| alias_of(name.clone()));
                name.value = format!("{namespace}.{plain}");
            } else {
                name.value.clone_from(&plain);
            }
            self.1.push(Relation {
                spelled: name.value.clone(),
                namespace,
                name: plain,
                is_defined: defined.is_some(),
            });
            *whole = ObjectName::from(vec![Ident { quote_style: Some('"'), ..name }]);
            Ok(())
        }
    }

    let mut found = Relations(Names::of(statement, Vec::new())?.defined, Vec::new());
    walk(statement, &mut found)?;
    Ok(found.1)
}

pub(super) fn is_same(name: &Ident, other: &Ident) -> bool {
    name.value.to_lowercase() == other.value.to_lowercase()
}

pub(super) fn alias_of(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

/// Returns a name that is not taken, such as `id` or `id_1`, and takes it.
pub(crate) fn free_name(name: &str, taken: &mut HashSet<String>) -> String {
    let mut names = [name.to_owned()].into_iter().chain((1..).map(|number| format!("{name}_{number}")));
    names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default()
}

/// Returns the name by which the rest of a query calls a table.
pub(super) fn name_of(factor: &TableFactor) -> Option<&Ident> {
    match factor {
        TableFactor::Table { alias: None, name, .. } => name.0.last()?.as_ident(),
        _ => alias_in(factor).map(|alias| &alias.name),
    }
}

fn alias_in(factor: &TableFactor) -> Option<&TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

fn add(spellings: &mut HashMap<String, Vec<String>>, name: &str) {
    spellings.entry(name.to_lowercase()).or_default().push(name.to_owned());
}

fn add_alias(spellings: &mut HashMap<String, Vec<String>>, name: &Ident) {
    let known = spellings.entry(name.value.to_lowercase()).or_default();
    known.push(known.first().unwrap_or(&name.value).clone());
}

/// Returns whether the name is known.
fn respell(spellings: &HashMap<String, Vec<String>>, name: &mut Ident) -> bool {
    let known = spellings.get(&name.value.to_lowercase());
    if let Some(first) = known.filter(|known| !known.contains(&name.value)).and_then(|known| known.first()) {
        name.value.clone_from(first);
    }
    known.is_some()
}

impl Names {
    pub(super) fn of(statement: &mut Statement, of_tables: Columns) -> Result<Names> {
        let mut names = Names { of_tables, ..Names::default() };
        for column in names.of_tables.iter().flat_map(|(_, columns)| columns) {
            add(&mut names.columns, column);
        }
        walk(statement, &mut Collector(&mut names))?;
        Ok(names)
    }

    /// Returns how many columns and aliases have a name.
    pub(super) fn meanings(&self, name: &str) -> usize {
        self.columns.get(&name.to_lowercase()).map_or(0, Vec::len)
    }

    /// Returns the columns of a table, unless the query itself makes it.
    fn columns_of(&self, factor: &TableFactor) -> Option<&[String]> {
        let TableFactor::Table { name, args: None, .. } = factor else { return None };
        let name = name.0.last()?.as_ident().filter(|name| !self.defined.contains(&name.value))?;
        self.of_tables.iter().find(|(table, _)| *table == name.value).map(|(_, columns)| &columns[..])
    }

    pub(super) fn has_column(&self, table: &TableFactor, name: &Ident) -> Option<bool> {
        Some(self.columns_of(table)?.iter().any(|column| column.to_lowercase() == name.value.to_lowercase()))
    }

    pub(super) fn spelling_in(&self, table: &TableFactor, name: &Ident) -> Ident {
        let own = self
            .columns_of(table)
            .into_iter()
            .flatten()
            .find(|column| column.to_lowercase() == name.value.to_lowercase());
        Ident::with_quote('"', own.unwrap_or(&name.value))
    }

    pub(super) fn is_table(&self, name: &Ident) -> bool {
        self.tables.contains_key(&name.value.to_lowercase())
    }

    /// Respells the table and the column at the start of a path. The fields of structs are left to the planner, which knows them.
    fn respell_path<'i>(&self, mut path: impl Iterator<Item = &'i mut Ident>) {
        let Some(first) = path.next() else { return };
        match path.next() {
            Some(second) if respell(&self.tables, first) => respell(&self.columns, second),
            _ => respell(&self.columns, first),
        };
    }

    fn respell_columns<'n>(&self, names: impl IntoIterator<Item = &'n mut ObjectName>) {
        for name in names {
            self.respell_path(name.0.iter_mut().filter_map(ident_in));
        }
    }
}

fn ident_in(part: &mut ObjectNamePart) -> Option<&mut Ident> {
    if let ObjectNamePart::Identifier(name) = part { Some(name) } else { None }
}

/// Collects the names that a statement defines.
struct Collector<'n>(&'n mut Names);

impl Visitor for Collector<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        for defined in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.0.defined.push(defined.alias.name.value.clone());
            defined.alias.columns.iter().for_each(|column| add_alias(&mut self.0.columns, &column.name));
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        name_of(factor).inspect(|name| add(&mut self.0.tables, &name.value));
        alias_in(factor)
            .iter()
            .flat_map(|alias| &alias.columns)
            .for_each(|column| add_alias(&mut self.0.columns, &column.name));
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

/// Respells the names.
impl Visitor for Names {
    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Identifier(name) => self.respell_path([name].into_iter()),
            Expr::CompoundIdentifier(path) => self.respell_path(path.iter_mut()),
            Expr::CompoundFieldAccess { root, access_chain } => {
                // The names before the first bracket are a path like any other. `DataFusion` wants the later ones as texts.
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
        for column in query
            .with
            .iter_mut()
            .flat_map(|with| &mut with.cte_tables)
            .flat_map(|defined| &mut defined.alias.columns)
        {
            respell(&self.columns, &mut column.name);
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        if let TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::UNNEST { alias, .. } = factor
        {
            for column in alias.iter_mut().flat_map(|alias| &mut alias.columns) {
                respell(&self.columns, &mut column.name);
            }
        }
        Ok(())
    }

    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                respell(&self.columns, alias);
            }
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) = item
            {
                table.0.iter_mut().filter_map(ident_in).for_each(|name| _ = respell(&self.tables, name));
            }
            if let SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) = item {
                match &mut options.opt_exclude {
                    Some(ExcludeSelectItem::Single(name)) => self.respell_columns([name]),
                    Some(ExcludeSelectItem::Multiple(names)) => self.respell_columns(names),
                    None => {}
                }
                for replaced in options.opt_replace.iter_mut().flat_map(|replace| &mut replace.items) {
                    respell(&self.columns, &mut replaced.column_name);
                }
            }
        }
        Ok(())
    }
}
