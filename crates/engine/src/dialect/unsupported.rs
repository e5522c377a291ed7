//! Rejects the clauses that the parser accepts, but that `DataFusion` would ignore or get wrong.
//!
//! The patterns list every field, so that a new clause of the parser does not compile until it is classified here. A
//! field that is matched with `_` is either planned or rejected by `DataFusion`, or cannot change a result.

use std::iter;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Cte, Expr, Function, FunctionArg, FunctionArguments, GroupByExpr, Join, JoinOperator, Query, Select,
    SetExpr, SetOperator, SetQuantifier, Statement, TableAlias, TableFactor, TableWithJoins,
};
use engine_rows::query_error;

use crate::dialect::scope::is_same_name;
use crate::dialect::syntax::set_operations;
use crate::dialect::walk::{Visitor, walk};
use crate::error::{ORDINALITY_HINT, PIVOT_HINT, SAMPLE_HINT, UNPIVOT_HINT, invalid_query};

/// The join kinds of other dialects that the parser takes for an alias of the table before them.
const UNKNOWN_JOIN_KINDS: [&str; 4] = ["POSITIONAL", "PASTE", "ANY", "ALL"];

pub(super) fn check(statement: &mut Statement) -> Result<()> {
    walk(statement, &mut Checker)
}

struct Checker;

/// Fails if any of the clauses is present. Each comes with its name and a hint.
fn reject(clauses: &[(bool, &str, &str)]) -> Result<()> {
    match clauses.iter().find(|(is_present, ..)| *is_present) {
        Some((_, name, hint)) => Err(query_error(format!("{name} is not supported"), *hint)),
        None => Ok(()),
    }
}

const REMOVE: &str = "remove it";

impl Visitor for Checker {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        let Query {
            with,
            body,
            order_by: _,
            limit_clause: _,
            fetch,
            locks: _,

            for_clause,
            settings,
            format_clause,
            pipe_operators,
        } = query;
        let choose_format = "choose a format with the Accept header, or with -o";
        reject(&[
            (fetch.is_some(), "FETCH", "write LIMIT"),
            (for_clause.is_some(), "FOR JSON, XML or BROWSE", choose_format),
            (format_clause.is_some(), "FORMAT", choose_format),
            (settings.is_some(), "SETTINGS", REMOVE),
            (!pipe_operators.is_empty(), "the pipe operator", "write a subquery"),
        ])?;
        if let Some(with) = with {
            with.cte_tables.iter().try_for_each(|cte| check_cte(cte, with.recursive))?;
        }
        // `DataFusion` miscounts duplicate rows in `INTERSECT ALL` and `EXCEPT ALL`.
        match set_operations(body)
            .find(|(op, quantifier)| *op != SetOperator::Union && *quantifier == SetQuantifier::All)
        {
            Some((op, _)) => Err(query_error(
                format!("{op} works here only without ALL"),
                "to keep duplicates, add row_number() OVER (PARTITION BY all columns) to both sides",
            )),
            None => Ok(()),
        }
    }

    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        let Select {
            select_token: _,
            optimizer_hints: _,
            distinct: _,
            select_modifiers,
            top,
            top_before_distinct: _,
            projection: _,
            exclude,
            into,
            from,
            lateral_views: _,
            prewhere,
            selection: _,
            connect_by,
            group_by: GroupByExpr::All(modifiers) | GroupByExpr::Expressions(_, modifiers),
            cluster_by: _,
            distribute_by: _,
            sort_by: _,
            having: _,
            named_window: _,
            qualify: _,
            window_before_qualify: _,
            value_table_mode,
            flavor: _,
        } = select;
        reject(&[
            (select_modifiers.is_some() || value_table_mode.is_some(), "this modifier of SELECT", REMOVE),
            (top.is_some(), "TOP", "write LIMIT"),
            (exclude.is_some(), "EXCLUDE after the select list", "write * EXCLUDE (name)"),
            (
                into.is_some(),
                "SELECT INTO",
                "SQL is read-only; to save the rows, use loghold query -o parquet",
            ),
            (prewhere.is_some(), "PREWHERE", "write WHERE"),
            (!connect_by.is_empty(), "CONNECT BY", "write WITH RECURSIVE"),
            (!modifiers.is_empty(), "a modifier after GROUP BY", "write GROUP BY ROLLUP (…) or CUBE (…)"),
        ])?;
        from.iter().try_for_each(check_join_kinds)
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let (has_sample, has_ordinality) = match factor {
            TableFactor::Table {
                name: _,
                alias: _,
                args,
                with_hints: _,
                version,
                with_ordinality,
                partitions,
                json_path,
                sample,
                index_hints: _,
            } => {
                reject(&[
                    (args.as_ref().is_some_and(|args| args.settings.is_some()), "SETTINGS", REMOVE),
                    (version.is_some(), "a table version", "filter by _record or _appended_at"),
                    (!partitions.is_empty(), "PARTITION", "write WHERE"),
                    (json_path.is_some(), "a path after a table", "write unnest(…)"),
                ])?;
                (sample.is_some(), *with_ordinality)
            }
            TableFactor::Derived { lateral: _, subquery: _, alias: _, sample } => (sample.is_some(), false),
            TableFactor::Function { lateral: _, name: _, args, with_ordinality, alias: _ } => {
                let has_names = args.iter().any(|argument| !matches!(argument, FunctionArg::Unnamed(_)));
                reject(&[(has_names, "a named argument of a table function", "pass it by position")])?;
                (false, *with_ordinality)
            }
            TableFactor::NestedJoin { table_with_joins, alias: _ } => {
                check_join_kinds(table_with_joins)?;
                (false, false)
            }
            TableFactor::Pivot { .. } => return reject(&[(true, "PIVOT", PIVOT_HINT)]),
            TableFactor::Unpivot { .. } => return reject(&[(true, "UNPIVOT", UNPIVOT_HINT)]),
            _ => return Err(invalid_query("FROM takes tables, table functions, subqueries and joins")),
        };

        reject(&[
            (has_sample, "TABLESAMPLE", SAMPLE_HINT),
            (has_ordinality, "WITH ORDINALITY", ORDINALITY_HINT),
        ])?;
        if let Some(alias) = alias_of(factor) {
            check_alias(alias)?;
        }
        Ok(())
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            // `macros` and `calls` check the clauses that a function may take, such as `FILTER` and `OVER`.
            Expr::Function(Function {
                name: _,
                uses_odbc_syntax: _,
                parameters,
                args: _,
                within_group: _,
                filter: _,
                null_treatment: _,
                over: _,
            }) => reject(&[(
                *parameters != FunctionArguments::None,
                "a second argument list",
                "write one list",
            )]),
            // `DataFusion` rejects these too, but without naming them.
            Expr::Collate { .. } => reject(&[(true, "COLLATE", "to ignore case, write lower(…) or ILIKE")]),
            Expr::Convert { .. } => reject(&[(true, "CONVERT", "write CAST(… AS type)")]),
            Expr::InUnnest { .. } => reject(&[(true, "IN UNNEST", "write value IN list")]),
            Expr::RLike { .. } => reject(&[(true, "RLIKE or REGEXP", "write regexp_matches(…)")]),
            _ => Ok(()),
        }
    }
}

fn check_cte(cte: &Cte, is_recursive: bool) -> Result<()> {
    let Cte { alias, query, from, materialized: _, closing_paren_token: _ } = cte;
    let is_recursive =
        is_recursive && matches!(*query.body, SetExpr::SetOperation { op: SetOperator::Union, .. });
    let has_clauses = query.with.is_some() || query.order_by.is_some() || query.limit_clause.is_some();
    reject(&[
        (from.is_some(), "FROM after a CTE", "write SELECT * FROM"),
        (
            is_recursive && has_clauses,
            "WITH, ORDER BY or LIMIT in a recursive CTE",
            "move it to the main query",
        ),
    ])?;
    check_alias(alias)
}

fn check_alias(alias: &TableAlias) -> Result<()> {
    let TableAlias { explicit: _, name: _, columns, at } = alias;
    reject(&[
        (columns.iter().any(|column| column.data_type.is_some()), "a type in a column alias", "write a cast"),
        (at.is_some(), "AT after a table alias", REMOVE),
    ])
}

fn check_join_kinds(tables: &TableWithJoins) -> Result<()> {
    let is_apply =
        |join: &Join| matches!(join.join_operator, JoinOperator::CrossApply | JoinOperator::OuterApply);
    reject(&[(tables.joins.iter().any(is_apply), "APPLY", "write JOIN LATERAL (…) ON true")])?;

    let factors = iter::once(&tables.relation).chain(tables.joins.iter().map(|join| &join.relation));
    for alias in factors.take(tables.joins.len()).filter_map(alias_of) {
        if let Some(kind) = UNKNOWN_JOIN_KINDS.iter().find(|kind| is_same_name(kind, &alias.name.value))
            && !alias.explicit
            && alias.name.quote_style.is_none()
        {
            let hint = "number the rows with row_number(), and join with ON";
            return Err(query_error(format!("{kind} JOIN is not supported"), hint));
        }
    }
    Ok(())
}

fn alias_of(factor: &TableFactor) -> Option<&TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => alias.as_ref(),
        _ => None,
    }
}
