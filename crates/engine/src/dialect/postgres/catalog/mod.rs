//! Rewrites the forms with which clients browse the catalog: casts to `regclass` and its relatives, keywords such as
//! `current_user`, and scalar functions in `FROM`. `empty` removes what the system tables' declarations rule out.

mod empty;
mod facts;

use std::iter;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Array, ArrayElemTypeDef, BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, Select, SelectItem, SetExpr, Statement, TableAlias, TableAliasColumnDef, TableFactor, TypedString,
    Value,
};
use engine_rows::postgres::PgType;

use crate::catalog::is_function;
use crate::dialect::parser::{fill_template, parse_expr, parse_select};
use crate::dialect::postgres::arrays::constant_elements;
use crate::dialect::postgres::catalog::facts::Facts;
use crate::dialect::scope::SCALAR_COLUMN;
use crate::dialect::syntax::{
    as_path, call_of, contains, derived_table, function_name, query_of, quoted, table_alias,
};
use crate::dialect::walk::{Visitor, walk};
use crate::error::rejected;

/// The functions that are called without parentheses.
const KEYWORDS: [&str; 6] =
    ["current_user", "current_role", "session_user", "user", "current_catalog", "current_schema"];

/// How the names of the functions begin that may return several rows or columns.
const SET_RETURNING_PREFIXES: [&str; 6] =
    ["unnest", "generate_", "range", "json", "regexp_", "string_to_table"];

/// The function that converts the name of an object to its OID.
const TO_OID: &str = "pg_object_oid";

/// Returns the functions of the catalog that a statement will call once it is rewritten.
pub(crate) fn catalog_functions(statement: &mut Statement) -> Result<Vec<String>> {
    struct Collector(Vec<String>);
    impl Visitor for Collector {
        fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
            self.0.extend(called_function(expr).filter(|name| is_function(name)));
            Ok(())
        }

        fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
            self.0.extend(table_function(factor).map(|call| call.name).filter(|name| is_function(name)));
            Ok(())
        }
    }
    let mut collector = Collector(Vec::new());
    walk(statement, &mut collector)?;
    Ok(collector.0)
}

/// Returns whether all outputs of a statement are calls of `set_config`, none of which can depend on another.
pub(crate) fn only_changes_settings(statement: &mut Statement) -> Result<bool> {
    let Statement::Query(query) = &*statement else { return Ok(false) };
    let SetExpr::Select(select) = &*query.body else { return Ok(false) };
    let is_call = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { expr: Expr::Function(call), .. } if function_name(call) == "set_config");
    // With a limit, more rows may be evaluated than are returned.
    if query.limit_clause.is_some() || !select.projection.iter().all(is_call) {
        return Ok(false);
    }
    let outputs = select.projection.len();
    let functions = catalog_functions(statement)?;
    let calls = |name: &str| functions.iter().filter(|function| *function == name).count();
    Ok(calls("set_config") == outputs && (outputs == 1 || calls("current_setting") == 0))
}

pub(in crate::dialect) fn rewrite(statement: &mut Statement) -> Result<()> {
    let facts = Facts::collect(statement)?;
    if facts.has_system_tables() {
        empty::simplify(statement, &facts)?;
    }
    walk(statement, &mut Rewriter { facts })
}

struct Rewriter {
    facts: Facts,
}

impl Visitor for Rewriter {
    /// Turns a scalar function into a table of one row.
    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let Some(call) = table_function(factor) else { return Ok(()) };
        if call.has_ordinality || SET_RETURNING_PREFIXES.iter().any(|prefix| call.name.starts_with(prefix)) {
            return Ok(());
        }
        if call.name == "pg_get_keywords" {
            let words = engine_rows::postgres::KEYWORDS.trim();
            let select = parse_select(&format!("SELECT unnest(string_to_array('{words}', ' ')) AS word"))?;
            *factor = derived_table(query_of(SetExpr::Select(Box::new(select))), Some(call.alias()));
            return Ok(());
        }
        let mut expr = parse_expr("f()")?;
        if let Expr::Function(function) = &mut expr
            && let FunctionArguments::List(list) = &mut function.args
        {
            function.name = Ident::new(&call.name).into();
            list.args = call.arguments.to_vec();
        }
        if contains(&expr, |part| as_path(part).is_some() && keyword(part).is_none())? {
            let message = format!("{} in FROM cannot use the columns of another table", call.name);
            return Err(rejected("0A000", message, "call it in the select list"));
        }
        let mut alias = call.alias();
        if alias.columns.is_empty() {
            alias.columns.push(TableAliasColumnDef::from_name(&alias.name.value));
        }
        let projection = vec![SelectItem::ExprWithAlias { expr, alias: quoted(SCALAR_COLUMN) }];
        let select = Select { projection, ..parse_select("SELECT 1")? };
        *factor = derived_table(query_of(SetExpr::Select(Box::new(select))), Some(alias));

        Ok(())
    }

    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if let Some(name) = keyword(expr) {
            *expr = parse_expr(&format!("{name}()"))?;
            return Ok(());
        }

        match expr {
            Expr::Cast { expr: value, data_type, .. } if let Some(kind) = object_type(data_type) => {
                *expr = fill_template(&format!("{}($1)", kind.name()), &[value])?;
            }
            Expr::Cast {
                expr: value,
                data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)),
                ..
            } if let Some(kind) = object_type(element) => {
                let unsupported = || {
                    rejected(
                        "0A000",
                        format!("only a constant can be cast to {}[]", kind.name()),
                        "use oid[]",
                    )
                };
                let names = constant_elements(value)?.ok_or_else(unsupported)?;
                let elem = names.into_iter().map(|name| call_of(kind.name(), [name])).collect();
                *expr = Expr::Array(Array { elem, named: true });
            }
            Expr::TypedString(TypedString { data_type, value, .. })
                if let Some(kind) = object_type(data_type) =>
            {
                *expr = fill_template(&format!("{}($1)", kind.name()), &[&Expr::Value(value.clone())])?;
            }
            Expr::Cast { expr: value, data_type, .. }
                if self.object_kind(value).is_some() && is_integer(data_type) =>
            {
                self.convert_to_oids(vec![value])?;
            }
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => self.convert_to_oids(vec![left, right])?,
            Expr::InList { expr: value, list, .. } => {
                self.convert_to_oids(iter::once(&mut **value).chain(list).collect())?;
            }
            Expr::Case { operand: Some(value), conditions, .. } => {
                let keys = conditions.iter_mut().map(|branch| &mut branch.condition);
                self.convert_to_oids(iter::once(&mut **value).chain(keys).collect())?;
            }
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => {
                if let Expr::Array(array) = &mut **right {
                    self.convert_to_oids(iter::once(&mut **left).chain(&mut array.elem).collect())?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Rewriter {
    /// Returns the type of an expression that names an object, such as `regclass`. Such a value is a string, so where
    /// this misses one, its comparison with an OID fails.
    fn object_kind(&self, expr: &Expr) -> Option<PgType> {
        match expr {
            Expr::Nested(inner) => self.object_kind(inner),
            Expr::Function(call) => match function_name(call).as_str() {
                "pg_typeof" => Some(PgType::Regtype),
                name => object_type_named(name.strip_prefix("to_").unwrap_or(name)),
            },
            _ => self.facts.has_regproc_column(&as_path(expr)?.last()?.value).then_some(PgType::Regproc),
        }
    }

    /// If one of the operands names an object, converts it and the other names to OIDs.
    fn convert_to_oids(&self, operands: Vec<&mut Expr>) -> Result<()> {
        let Some(kind) = operands.iter().find_map(|operand| self.object_kind(operand)) else { return Ok(()) };
        for operand in operands {
            let is_string =
                matches!(operand, Expr::Value(it) if matches!(it.value, Value::SingleQuotedString(_)));
            if let Some(kind) = self.object_kind(operand).or(is_string.then_some(kind)) {
                *operand = fill_template(&format!("{TO_OID}($1, '{}')", kind.name()), &[operand])?;
            }
        }
        Ok(())
    }
}

/// A call of a function in `FROM`.
struct TableFunction<'t> {
    name: String,
    arguments: &'t [FunctionArg],
    alias: Option<&'t TableAlias>,
    has_ordinality: bool,
}

impl TableFunction<'_> {
    fn alias(&self) -> TableAlias {
        self.alias.cloned().unwrap_or_else(|| table_alias(quoted(&self.name)))
    }

    fn only_argument(&self) -> Option<&Expr> {
        if let [FunctionArg::Unnamed(FunctionArgExpr::Expr(only))] = self.arguments {
            Some(only)
        } else {
            None
        }
    }
}

fn table_function(factor: &TableFactor) -> Option<TableFunction<'_>> {
    let (name, arguments, alias, has_ordinality) = match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } => {
            (name, &args.args, alias, *with_ordinality)
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } => {
            (name, args, alias, *with_ordinality)
        }
        _ => return None,
    };
    Some(TableFunction {
        name: name.to_string().to_lowercase(),
        arguments,
        alias: alias.as_ref(),
        has_ordinality,
    })
}

/// Returns the function that an expression calls, or will call once it is rewritten.
fn called_function(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Function(call) => Some(function_name(call)),
        Expr::Cast { data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)), .. } => {
            object_type(element).map(|kind| kind.name().to_owned())
        }
        Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
            object_type(data_type).map(|kind| kind.name().to_owned())
        }
        _ => keyword(expr).map(str::to_owned),
    }
}

fn keyword(expr: &Expr) -> Option<&'static str> {
    let name = match expr {
        Expr::Identifier(name) if name.quote_style.is_none() => name,
        Expr::Function(call) if call.args == FunctionArguments::None => call.name.0.last()?.as_ident()?,
        _ => return None,
    };
    KEYWORDS.into_iter().find(|keyword| keyword.eq_ignore_ascii_case(&name.value))
}

fn object_type(data_type: &DataType) -> Option<PgType> {
    match data_type {
        DataType::Regclass => Some(PgType::Regclass),
        DataType::Custom(name, _) => object_type_named(&name.to_string()),
        _ => None,
    }
}

fn object_type_named(name: &str) -> Option<PgType> {
    name.starts_with("reg").then(|| PgType::from_name(name))?.filter(|found| found.is_object_name())
}

fn is_integer(data_type: &DataType) -> bool {
    matches!(PgType::from_sql_name(&data_type.to_string()), Some(PgType::Oid | PgType::Int4 | PgType::Int8))
}
