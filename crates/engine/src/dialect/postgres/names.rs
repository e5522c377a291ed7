//! The names that `PostgreSQL` gives to outputs without an alias.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, DataType, Expr, Select, SelectItem, SetExpr, TrimWhereField,
};

use crate::dialect::postgres::types::pg_type;
use crate::dialect::syntax::{as_path, quoted};
use crate::error::{rejected, unsupported};

const UNNAMED: &str = "?column?";

/// The functions without parentheses, which the parser takes for columns.
const SESSION_FUNCTIONS: [&str; 6] =
    ["current_catalog", "current_role", "current_schema", "current_user", "session_user", "user"];

/// Gives each output an alias, unless it is a column, whose spelling only its table knows. The subqueries of the select
/// list must have theirs.
pub(super) fn name_outputs(select: &mut Select) -> Result<()> {
    for item in &mut select.projection {
        match item {
            SelectItem::ExprWithAlias { alias, .. } if alias.quote_style == Some('\'') => {
                let message = format!("syntax error at or near \"{alias}\"");
                return Err(rejected(
                    "42601",
                    message,
                    "an alias has double quotes, and a cast is 'text'::type",
                ));
            }
            SelectItem::UnnamedExpr(Expr::Tuple(_))
            | SelectItem::ExprWithAlias { expr: Expr::Tuple(_), .. } => {
                return Err(unsupported("a row value is not supported as an output"));
            }
            SelectItem::UnnamedExpr(expr) if !is_column(expr) => {
                let name = own_name(expr).or_else(|| fallback_name(expr));
                let alias = quoted(name.as_deref().unwrap_or(UNNAMED));
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
            _ => {}
        }
    }
    Ok(())
}

fn is_column(expr: &Expr) -> bool {
    match as_path(expr) {
        Some([name]) => name.quote_style.is_some() || !SESSION_FUNCTIONS.contains(&name.value.as_str()),
        path => path.is_some(),
    }
}

/// Returns the name that an expression keeps inside a cast.
fn own_name(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => &as_path(expr)?.last()?.value,
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|step| match step {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            return own_name(field.unwrap_or(root));
        }
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, .. }
        | Expr::Case { else_result: Some(inner), .. } => {
            return own_name(inner);
        }
        Expr::Subquery(query) => return first_output_name(&query.body),
        Expr::Function(call) => &call.name.0.last()?.as_ident()?.value,
        Expr::Array(_) => "array",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Ceil { .. } => "ceil",
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Extract { .. } => "extract",
        Expr::Floor { .. } => "floor",
        Expr::Overlay { .. } => "overlay",
        Expr::Position { .. } => "position",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where, .. } => trim_function(trim_where.as_ref()),
        _ => return None,
    };
    Some(name.to_owned())
}

fn fallback_name(expr: &Expr) -> Option<String> {
    let type_name = |data_type: &DataType| match pg_type(data_type) {
        Some(known) => known.element().unwrap_or(known).name().to_owned(),
        None => data_type.to_string().to_lowercase(),
    };
    match expr {
        Expr::Nested(inner) => fallback_name(inner),
        Expr::Cast { data_type, .. } => Some(type_name(data_type)),
        Expr::TypedString(literal) => Some(type_name(&literal.data_type)),
        Expr::Interval(_) => Some("interval".to_owned()),
        Expr::Case { .. } => Some("case".to_owned()),
        _ => None,
    }
}

fn first_output_name(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
            SelectItem::UnnamedExpr(column) => own_name(column),
            _ => None,
        },
        SetExpr::Query(query) => first_output_name(&query.body),
        SetExpr::SetOperation { left, .. } => first_output_name(left),
        SetExpr::Values(_) => Some("column1".to_owned()),
        _ => None,
    }
}

pub(super) fn trim_function(side: Option<&TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        Some(TrimWhereField::Both) | None => "btrim",
    }
}
