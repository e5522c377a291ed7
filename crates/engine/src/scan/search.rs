//! Finds the texts that a row must contain to match a condition, for the n-gram filters of files.
//!
//! A filter has all strings and binary values of a file, and the values of the JSON strings in them. A condition counts
//! only if it compares a text that consists of such values. Anything else is [`Search::Unknown`], and skips nothing.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, InListExpr, LikeExpr};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use engine_rows::is_string;
use ngram_filter::{Case, Search, Word, like_literals};

use crate::has_word::may_be_number;
use crate::scan::json_text::JsonText;
use crate::table::{Leaf, string_literal};

type Expr = Arc<dyn PhysicalExpr>;

pub(super) fn search_for(condition: &Expr, schema: &Schema) -> Search {
    let containing = |text: &Expr, value: &Expr| match string_literal(value) {
        Some(value) => Needle { parts: vec![value], case: Case::Sensitive, schema }.search_in(text),
        None => Search::Unknown,
    };

    if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
        let sides = [binary.left(), binary.right()].into_iter();
        return match binary.op() {
            Operator::And => Search::all(sides.map(|side| search_for(side, schema))),
            Operator::Or => Search::any(sides.map(|side| search_for(side, schema))),
            Operator::Eq => containing(binary.left(), binary.right()),
            _ => Search::Unknown,
        };
    }

    if let Some(like) = condition.downcast_ref::<LikeExpr>().filter(|like| !like.negated())
        && let Some(pattern) = string_literal(like.pattern())
    {
        let literals = like_literals(pattern);
        let case = if like.case_insensitive() { Case::Insensitive } else { Case::Sensitive };
        return Needle { parts: literals.iter().map(String::as_str).collect(), case, schema }
            .search_in(like.expr());
    }

    if let Some(list) =
        condition.downcast_ref::<InListExpr>().filter(|list| !list.negated() && !list.is_empty())
    {
        return Search::any(list.list().iter().map(|value| containing(list.expr(), value)));
    }

    match call_of(condition) {
        Some(("contains" | "starts_with" | "ends_with", [text, value])) => containing(text, value),
        Some(("has_word", [value, columns @ ..])) if let Some(value) = string_literal(value) => {
            let is_indexed = |column: &Expr| {
                Leaf::of(column, schema)
                    .is_some_and(|leaf| !may_be_number(value) || !has_numbers(&leaf.data_type))
            };
            Word::new(value)
                .filter(|_| columns.iter().all(is_indexed))
                .map_or(Search::Unknown, |word| word.search())
        }
        Some(("array_has", [list, value])) if is_stored_list_of_strings(list, schema) => {
            string_literal(value)
                .map_or(Search::Unknown, |value| Search::containing([value], Case::Sensitive))
        }
        _ => Search::Unknown,
    }
}

/// What a matching text contains.
struct Needle<'a> {
    parts: Vec<&'a str>,
    case: Case,
    schema: &'a Schema,
}

impl Needle<'_> {
    fn search_in(&self, text: &Expr) -> Search {
        if is_stored_text(text, self.schema) {
            return self.search();
        }
        if let Some(cast) = text.downcast_ref::<CastExpr>().filter(|cast| is_string(cast.cast_type())) {
            return self.search_in(cast.expr());
        }
        if let Some(case) = text.downcast_ref::<CaseExpr>() {
            let results = case.when_then_expr().iter().map(|(_, result)| result).chain(case.else_expr());
            return Search::any(results.map(|result| self.search_in(result)));
        }
        match call_of(text) {
            Some(("json_extract_string", [json, _])) if is_stored_text(json, self.schema) => self.search(),
            Some(("nullif", [value, _])) => self.search_in(value),
            Some(("lower", [value])) if is_stored_text(value, self.schema) => {
                Search::containing(self.parts.iter().copied(), Case::Lowered)
            }
            Some(("concat_ws", [separator, values @ ..])) => self.search_in_joined(separator, values),
            Some(("to_json", [value])) => match Leaf::of(value, self.schema)
                .and_then(|it| JsonText::of(&it.data_type))
            {
                Some(json) => {
                    Search::containing(self.parts.iter().flat_map(|part| json.stored_parts(part)), self.case)
                }
                None => Search::Unknown,
            },
            _ => Search::Unknown,
        }
    }

    fn search(&self) -> Search {
        Search::containing(self.parts.iter().copied(), self.case)
    }

    /// A part that has no character of the separator lies within one of the values.
    fn search_in_joined(&self, separator: &Expr, values: &[Expr]) -> Search {
        let is_usable = |text: &&str| {
            !text.is_empty() && text.bytes().all(|it| it.is_ascii() && !it.is_ascii_alphabetic())
        };
        let Some(separator) = string_literal(separator).filter(is_usable) else { return Search::Unknown };
        let parts = self.parts.iter().flat_map(|part| part.split(|character| separator.contains(character)));
        Search::all(parts.filter(|part| !part.is_empty()).map(|part| {
            let needle = Needle { parts: vec![part], case: self.case, schema: self.schema };
            Search::any(values.iter().map(|value| needle.search_in(value)))
        }))
    }
}

/// Returns whether an expression is a stored string, or a substring of one.
fn is_stored_text(expr: &Expr, schema: &Schema) -> bool {
    if let Some(leaf) = Leaf::of(expr, schema) {
        return is_string(&leaf.data_type);
    }
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return is_string(cast.cast_type()) && is_stored_text(cast.expr(), schema);
    }
    match call_of(expr) {
        Some(("json_extract", [json, _])) => is_stored_text(json, schema),
        Some(("decode_lossy", [bytes])) => {
            Leaf::of(bytes, schema).is_some_and(|it| it.data_type == DataType::Binary)
        }
        _ => false,
    }
}

fn has_numbers(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_numbers(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_numbers(field.data_type())),
        other => other.is_numeric() || *other == DataType::Date32,
    }
}

fn is_stored_list_of_strings(expr: &Expr, schema: &Schema) -> bool {
    matches!(Leaf::of(expr, schema), Some(Leaf { data_type: DataType::List(item), .. }) if is_string(item.data_type()))
}

fn call_of(expr: &Expr) -> Option<(&str, &[Expr])> {
    expr.downcast_ref::<ScalarFunctionExpr>().map(|call| (call.name(), call.args()))
}
