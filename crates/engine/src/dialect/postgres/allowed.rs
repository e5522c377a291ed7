//! The functions that a statement may call. The list is closed: `DataFusion` has many functions whose names
//! `PostgreSQL` gives another meaning, and a new one must not become callable before the two were compared.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Expr, Statement};
use query_wire::{QueryError, QueryErrorKind};

use crate::catalog;
use crate::dialect::postgres::overloads::overloads;
use crate::dialect::postgres::rewrites::{SYNONYMS, is_scalar_function};
use crate::dialect::postgres::time;
use crate::dialect::syntax::function_name;
use crate::dialect::walk::rewrite_exprs;
use crate::error::{function_hint, unknown_name};

/// The functions of `DataFusion` and the common dialect that have `PostgreSQL`'s meaning, once `rewrites` and `planner`
/// have converted their arguments.
const COMPARED: &str = "avg bit_and bit_or bit_xor bool_and bool_or coalesce corr count covar_pop covar_samp cume_dist \
    dense_rank first_value greatest grouping lag last_value lead least max min nth_value ntile nullif percent_rank \
    percentile_cont percentile_disc pi random rank regr_avgx regr_avgy regr_count regr_intercept regr_r2 regr_slope \
    regr_sxx regr_sxy regr_syy row_number stddev_pop stddev_samp string_agg sum var_pop var_samp";

/// The functions of `arrays` and `json`. `all` and `some` are parts of `LIKE ALL (…)`.
const JSON_AND_ARRAYS: &str = "all array array_agg array_append array_cat array_length array_lower array_position \
    array_prepend array_remove array_to_json array_to_string array_upper cardinality row_to_json some \
    string_to_array to_json to_jsonb unnest";

/// Those that have both `json_` and `jsonb_` before this name.
const JSON_ACTIONS: &str = "agg array_elements array_elements_text array_length build_array build_object extract_path \
    extract_path_text object_keys typeof";

/// The functions whose names `PostgreSQL` lacks, besides those that begin with `list_`.
const LOGHOLD: &str = "any_value approx_count_distinct approx_distinct approx_median approx_percentile_cont \
    approx_quantile arg_max arg_min argmax argmin array_concat array_contains array_distinct array_except array_has \
    array_has_all array_has_any array_intersect array_join array_max array_min array_slice array_union arrow_typeof \
    contains count_if countif ends_with first flatten group_concat ifnull instr isnan json_extract json_extract_string \
    json_keys last levenshtein list listagg log2 make_array map_keys map_values max_by median min_by named_struct \
    nanvl nvl quantile quantile_cont quantile_disc rand range regexp_extract split str_split string_split strlen \
    struct substring_index uuid";

fn listed() -> impl Iterator<Item = &'static str> {
    let names = [COMPARED, JSON_AND_ARRAYS, LOGHOLD].into_iter().flat_map(str::split_whitespace);
    names.chain(SYNONYMS.map(|(synonym, _)| synonym))
}

fn is_allowed(name: &str) -> bool {
    let json_action = name.strip_prefix("json_").or(name.strip_prefix("jsonb_"));
    listed().any(|known| known == name)
        || is_scalar_function(name)
        || time::is_checked(name)
        || catalog::is_function(name)
        || json_action.is_some_and(|action| JSON_ACTIONS.split_whitespace().any(|known| known == action))
        || name.starts_with("list_")
}

pub(super) fn check_calls(statement: &mut Statement) -> Result<()> {
    rewrite_exprs(statement, |expr| {
        let Expr::Function(call) = expr else { return Ok(()) };
        let name = function_name(call);
        if is_allowed(&name) {
            return Ok(());
        }
        let message = format!("function {name} does not exist, or is not supported");
        let similar = listed().chain(overloads().map(|function| function.name));
        let similar = similar.filter(|known| strsim::levenshtein(known, &name) <= 2);
        let error = QueryError::new(QueryErrorKind::Query, message).sql_state("42883");
        Err(unknown_name(QueryError { hint: function_hint(&name), ..error }, &name, similar))
    })
}
