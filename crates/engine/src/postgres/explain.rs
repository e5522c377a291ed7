//! `EXPLAIN`: `PostgreSQL`'s options, and `DataFusion`'s plans in one column of lines.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::cast::as_string_array;
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};

use crate::error::rejected;
use crate::postgres::tokens::Tokens;

const COLUMN: &str = "QUERY PLAN";

/// The words after `(` that begin a query, and not a list of options.
const QUERY_WORDS: [&str; 5] = ["", "FROM", "SELECT", "VALUES", "WITH"];

#[derive(Clone, Copy, Default)]
pub(super) struct ExplainOptions {
    analyze: bool,
    verbose: bool,
}

/// Reads what is between `EXPLAIN` and its query.
pub(super) fn parse_options(tokens: &mut Tokens<'_>) -> Result<ExplainOptions> {
    let mut after = *tokens;
    let Some(list) = after.parenthesized()?.filter(|list| !QUERY_WORDS.contains(&list.peek_word().as_str()))
    else {
        let analyze = tokens.take_word("ANALYZE") || tokens.take_word("ANALYSE");
        return Ok(ExplainOptions { analyze, verbose: tokens.take_word("VERBOSE") });
    };
    *tokens = after;
    let mut options = ExplainOptions::default();
    for setting in list.settings()? {
        match setting.name.as_str() {
            "analyze" | "analyse" => options.analyze = setting.is_on()?,
            "verbose" => options.verbose = setting.is_on()?,
            "format" if setting.text()? == "text" => {}
            // These select details of `PostgreSQL`'s own plans.
            "buffers" | "costs" | "settings" | "summary" | "timing" | "wal" => _ = setting.is_on()?,
            name => {
                let message = format!("this {} option of EXPLAIN is not supported", name.to_uppercase());
                return Err(rejected("0A000", message, "EXPLAIN takes ANALYZE, VERBOSE and FORMAT TEXT"));
            }
        }
    }
    Ok(options)
}

impl ExplainOptions {
    pub(super) fn apply(self, query: Statement) -> Statement {
        Statement::Explain {
            describe_alias: DescribeAlias::Explain,
            analyze: self.analyze,
            verbose: self.verbose,
            query_plan: false,
            estimate: false,
            statement: Box::new(query),
            format: None,
            options: None,
        }
    }
}

pub(super) fn fields() -> Fields {
    vec![Field::new(COLUMN, DataType::Utf8, false)].into()
}

/// Converts `DataFusion`'s rows, each with the name of a plan and its text, to a row for each line.
pub(super) fn lines(plans: &RecordBatch) -> Result<RecordBatch> {
    let mut lines = Vec::new();
    for (name, plan) in as_string_array(plans.column(0))?.iter().zip(as_string_array(plans.column(1))?) {
        lines.push(name.unwrap_or_default().to_owned());
        lines.extend(plan.unwrap_or_default().lines().map(|line| format!("  {line}")));
    }
    Ok(RecordBatch::try_from_iter([(COLUMN, Arc::new(StringArray::from(lines)) as ArrayRef)])?)
}
