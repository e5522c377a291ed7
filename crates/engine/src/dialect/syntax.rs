//! Builds and inspects nodes of the syntax tree.

use std::{iter, slice};

use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, Query, Select, SetExpr, SetOperator, SetQuantifier, TableAlias, TableFactor,
    TableWithJoins, Value,
};

use crate::dialect::parser::parse_select;
use crate::dialect::walk::{Step, rewrite_scope};

/// Returns the identifiers of a name such as `id` or `o.customer.city`.
pub(super) fn as_path(expr: &Expr) -> Option<&[Ident]> {
    match expr {
        Expr::Identifier(name) => Some(slice::from_ref(name)),
        Expr::CompoundIdentifier(path) => Some(path),
        _ => None,
    }
}

pub(super) fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

pub(super) fn string(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

pub(super) fn number(integer: u64) -> Expr {
    Expr::value(Value::Number(integer.to_string(), false))
}

/// Builds a call. Unlike a template, it does not copy the arguments.
pub(super) fn call_of(name: &str, arguments: impl IntoIterator<Item = Expr>) -> Expr {
    let args = arguments.into_iter().map(|expr| FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))).collect();
    Expr::Function(Function {
        name: Ident::new(name).into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// Builds the access to a struct field in the form that `DataFusion` can apply to any expression.
pub(super) fn field_access(name: &str) -> AccessExpr {
    AccessExpr::Dot(string(name))
}

/// Builds `root.field1.field2`, or just `root` if there are no fields.
pub(super) fn with_fields(root: Expr, fields: &[Ident]) -> Expr {
    if fields.is_empty() {
        return root;
    }
    let access_chain = fields.iter().map(|field| field_access(&field.value)).collect();
    Expr::CompoundFieldAccess { root: Box::new(root), access_chain }
}

pub(super) fn conjunction(conditions: Vec<Expr>) -> Option<Expr> {
    let and = |left, right| Expr::BinaryOp {
        left: Box::new(left),
        op: BinaryOperator::And,
        right: Box::new(right),
    };
    conditions.into_iter().reduce(and)
}

pub(super) fn table_alias(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

pub(super) fn single_table(relation: TableFactor) -> TableWithJoins {
    TableWithJoins { relation, joins: Vec::new() }
}

/// Builds `SELECT * FROM tables`.
pub(super) fn select_all(tables: TableWithJoins) -> Result<Select> {
    Ok(Select { from: vec![tables], ..parse_select("SELECT *")? })
}

pub(super) fn query_of(body: SetExpr) -> Box<Query> {
    Box::new(Query {
        with: None,
        body: Box::new(body),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    })
}

pub(super) fn derived_table(subquery: Box<Query>, alias: Option<TableAlias>) -> TableFactor {
    TableFactor::Derived { lateral: false, subquery, alias, sample: None }
}

/// Returns the set operations of a query's body, but not those in parentheses.
pub(super) fn set_operations(body: &SetExpr) -> impl Iterator<Item = (SetOperator, SetQuantifier)> {
    let mut operands = vec![body];
    iter::from_fn(move || {
        loop {
            if let SetExpr::SetOperation { left, op, set_quantifier, right } = operands.pop()? {
                operands.extend([&**left, &**right]);
                return Some((*op, *set_quantifier));
            }
        }
    })
}

/// Returns the name under which a called function is registered.
pub(super) fn function_name(call: &Function) -> String {
    call.name.to_string().replace('"', "").to_lowercase()
}

pub(super) fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. })
}

pub(super) fn is_aggregate(expr: &Expr, state: &SessionState) -> bool {
    matches!(expr, Expr::Function(call)
        if call.over.is_none() && state.aggregate_functions().contains_key(&function_name(call)))
}

/// Returns whether an expression has a part that matches, outside of subqueries.
pub(super) fn contains(expr: &Expr, matches: impl Fn(&Expr) -> bool) -> Result<bool> {
    let mut is_found = false;
    rewrite_scope(&mut expr.clone(), |expr| {
        is_found |= matches(expr);
        Ok(Step::Descend)
    })?;
    Ok(is_found)
}
