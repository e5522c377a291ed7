//! The settings that choose how values are printed. Only their defaults are implemented. Clients set them on connecting,
//! whatever they read later, so another value rejects just the statements that print such a value.

use datafusion::arrow::datatypes::{DataType, Fields};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use engine_rows::postgres::PgType;
use query_wire::settings::value_of;
use query_wire::{PostgresSession, ValueFormat};

use crate::error::rejected;
use crate::plan::Plan;

struct Format {
    setting: &'static str,
    is_implemented: fn(&str) -> bool,
    types: &'static [PgType],
}

const FORMATS: [Format; 4] = [
    Format { setting: "bytea_output", is_implemented: |value| value == "hex", types: &[PgType::Bytea] },
    // The order matters only to input that does not begin with the year, which is always rejected.
    Format {
        setting: "DateStyle",
        is_implemented: |value| value.starts_with("ISO"),
        types: &[PgType::Date, PgType::Timestamp, PgType::Timestamptz],
    },
    Format {
        setting: "extra_float_digits",
        is_implemented: |value| matches!(value, "1" | "2" | "3"),
        types: &[PgType::Float4, PgType::Float8],
    },
    Format {
        setting: "IntervalStyle",
        is_implemented: |value| value == "postgres",
        types: &[PgType::Interval],
    },
];

/// Parts of the names of the functions that make text of a value without its output format.
const OWN_FORMATS: [&str; 6] = ["to_char", "strftime", "encode", "convert_from", "md5", "pg_typeof"];

/// `formats` has an entry for each column, one for all, or none for text.
pub(super) fn ensure_unaffected(
    plan: &Plan,
    fields: &Fields,
    formats: &[ValueFormat],
    session: &PostgresSession,
) -> Result<()> {
    let Plan::Query(plan) = plan else { return Ok(()) };
    for format in &FORMATS {
        let Some(value) = value_of(session, format.setting).filter(|value| !(format.is_implemented)(value))
        else {
            continue;
        };

        let is_text = |index: usize| formats.get(index).or(formats.first()) != Some(&ValueFormat::Binary);
        let is_output = fields
            .iter()
            .enumerate()
            .any(|(index, field)| is_text(index) && format.covers(field.data_type()));
        // This style also changes how the sign of an interval is read.
        let is_affected = |expr: &Expr, schema: &DFSchema| {
            if value == "sql_standard" {
                format.has_type(expr, schema) || may_be_negative_interval(expr)
            } else {
                format.is_printed_by(expr, schema)
            }
        };

        if is_output || has_expr(plan, &is_affected)? {
            let name = format.setting;
            let message = format!(
                "this statement has a value whose format {name} = {value} would change, which is not supported"
            );
            return Err(rejected(
                "0A000",
                message,
                format!("SET {name} to its default, or convert the value in SQL"),
            ));
        }
    }
    Ok(())
}

impl Format {
    /// A struct or a list of a table is JSON, which no setting changes.
    fn covers(&self, data_type: &DataType) -> bool {
        let pg_type = PgType::default_for(data_type);
        self.types.contains(&pg_type.element().unwrap_or(pg_type))
    }

    fn has_type(&self, expr: &Expr, schema: &DFSchema) -> bool {
        expr.get_type(schema).is_ok_and(|data_type| self.covers(&data_type))
    }

    fn is_printed_by(&self, expr: &Expr, schema: &DFSchema) -> bool {
        let has_input = match expr {
            Expr::Cast(cast) => self.has_type(&cast.expr, schema),
            // JSON has ISO 8601 in any `DateStyle`.
            Expr::ScalarFunction(call) if call.name() == "print_jsonb" && self.setting == "DateStyle" => {
                false
            }
            Expr::ScalarFunction(call) if !OWN_FORMATS.iter().any(|name| call.name().contains(name)) => {
                call.args.iter().any(|argument| self.has_type(argument, schema))
            }
            _ => false,
        };
        let is_text = |data_type: DataType| {
            matches!(PgType::default_for(&data_type), PgType::Text | PgType::Array(PgType::Text))
        };
        has_input && expr.get_type(schema).is_ok_and(is_text)
    }
}

/// A literal beside a timestamp is an interval, although the plan has it as a string.
fn may_be_negative_interval(expr: &Expr) -> bool {
    let text = expr.as_literal().and_then(|literal| literal.try_as_str()?).unwrap_or_default();
    text.trim_start().starts_with('-') && text.trim().contains(' ')
}

fn has_expr(plan: &LogicalPlan, matches: &dyn Fn(&Expr, &DFSchema) -> bool) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|expr| {
            let is_found = expr.exists(|part| Ok(matches(part, &schema)))?;
            Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}
