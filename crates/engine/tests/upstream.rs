//! Reproduces the bugs that the engine works around, on plain `DataFusion`. If a test fails after an upgrade, its bug
//! is fixed, and the workaround that it names may go.

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::error::Result;
use datafusion::prelude::{SessionConfig, SessionContext};

const TABLES: [&str; 3] = [
    "CREATE TABLE u (id BIGINT) AS VALUES (1), (2), (3)",
    "CREATE TABLE e (id BIGINT, uid BIGINT, n BIGINT, code TEXT)
     AS VALUES (1, 1, NULL, '1'), (2, 1, 5, '01'), (3, 2, 7, '2'), (4, 2, NULL, '02')",
    "CREATE TABLE t AS SELECT id, named_struct('x', id) AS s, named_struct('x', id + 10) AS z FROM u",
];

/// Returns all cells of the last statement, row by row. NULL is empty.
async fn cells(sql: &str) -> Result<Vec<String>> {
    let context = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2));
    let (setup, query) = sql.rsplit_once(';').unwrap_or(("", sql));
    for statement in TABLES.into_iter().chain(setup.split_terminator(';')) {
        context.sql(statement).await?.collect().await?;
    }
    let mut cells = Vec::new();
    for batch in context.sql(query).await?.collect().await? {
        for row in 0..batch.num_rows() {
            for column in batch.columns() {
                cells.push(array_value_to_string(column, row)?);
            }
        }
    }
    Ok(cells)
}

/// Replaces `@` by two spellings with the same meaning. Only the second must give the right result.
async fn assert_still_wrong(sql: &str, [affected, control]: [&str; 2], right: &[&str]) -> Result<()> {
    assert_eq!(cells(&sql.replace('@', control)).await?, right, "the control");
    assert_ne!(cells(&sql.replace('@', affected)).await?, right, "DataFusion has fixed this bug");
    Ok(())
}

/// The same for a bug that makes the first spelling fail with this message.
async fn assert_still_fails(sql: &str, [affected, control]: [&str; 2], message: &str) -> Result<()> {
    cells(&sql.replace('@', control)).await?;
    let result = cells(&sql.replace('@', affected)).await.map_err(|error| error.to_string());
    assert!(
        result.as_ref().is_err_and(|error| error.contains(message)),
        "DataFusion has changed: {result:?}"
    );
    Ok(())
}

/// `subqueries::keys`
#[tokio::test]
async fn decorrelation_confuses_columns_of_one_name() -> Result<()> {
    let sql =
        "SELECT id FROM u WHERE EXISTS (SELECT @ FROM e a JOIN e b ON b.id = a.id + 2 WHERE b.uid = u.id)";
    assert_still_wrong(sql, ["*", "1"], &["2"]).await
}

/// `subqueries::keys`
#[tokio::test]
async fn decorrelation_groups_by_the_input_of_a_cast() -> Result<()> {
    let sql = "SELECT (SELECT count(*) FROM e WHERE @ = u.id) FROM u WHERE id = 1";
    assert_still_wrong(sql, ["e.code::BIGINT", "e.uid"], &["2"]).await
}

/// `decorrelate::simple`
#[tokio::test]
async fn a_lateral_join_keeps_a_row_that_having_rejects() -> Result<()> {
    let sql = "SELECT count(*) FROM u, LATERAL (SELECT count(*) AS c FROM e WHERE e.uid = u.id @";
    assert_still_wrong(sql, ["HAVING count(*) > 0) x", ") x WHERE c > 0"], &["2"]).await
}

/// `decorrelate::simple`
#[tokio::test]
async fn a_scalar_subquery_ignores_having() -> Result<()> {
    let sql = "SELECT (SELECT max(n) FROM e WHERE e.uid = u.id HAVING count(*) @) FROM u WHERE id = 1";
    assert_still_wrong(sql, ["< 2", "= 1"], &[""]).await
}

/// `decorrelate::simple`
#[tokio::test]
async fn any_misses_the_count_of_an_empty_group() -> Result<()> {
    let sql = "SELECT id FROM u WHERE id > @ (SELECT count(*) FROM e WHERE e.uid = u.id)";
    assert_still_wrong(sql, ["ANY", ""], &["3"]).await
}

/// `decorrelate::simple`
#[tokio::test]
async fn distinct_above_a_correlated_range_keeps_duplicates() -> Result<()> {
    let sql = "SELECT count(*) FROM u, LATERAL (SELECT DISTINCT uid FROM e WHERE @) x WHERE u.id = 3";
    assert_still_wrong(sql, ["e.id < u.id", "e.uid = u.id - 2"], &["1"]).await
}

/// `dependencies`
#[tokio::test]
async fn a_group_key_stays_unique_after_a_join() -> Result<()> {
    let sql = "WITH f AS (SELECT DISTINCT uid FROM e GROUP BY uid),
               g AS (SELECT @.uid, code, count(*) FROM f JOIN e ON f.uid = e.uid GROUP BY 1, 2)
               SELECT DISTINCT uid FROM g ORDER BY uid";
    assert_still_wrong(sql, ["f", "e"], &["1", "2"]).await
}

/// `LimitAggregation` in `rules`
#[tokio::test]
async fn top_k_aggregation_limits_the_input_of_a_window() -> Result<()> {
    let sql = "SELECT max(id) AS m, count(*) OVER (PARTITION BY uid / 9) FROM e GROUP BY uid ORDER BY m DESC@ LIMIT 1";
    assert_still_wrong(sql, [" NULLS LAST", ", uid"], &["4", "2"]).await
}

/// `engine_rows::window_aggregate`
#[tokio::test]
async fn a_reversed_window_reverses_its_list() -> Result<()> {
    let sql =
        "SELECT array_agg(id) OVER (ORDER BY id) FROM (SELECT id FROM e ORDER BY @ LIMIT 2) ORDER BY id";
    assert_still_wrong(sql, ["id DESC", "id % 5 DESC"], &["[3]", "[3, 4]"]).await
}

/// `engine_rows::window_aggregate`
#[tokio::test]
async fn a_running_maximum_counts_as_sorted() -> Result<()> {
    let sql = "SELECT max(n) OVER (ORDER BY id@) AS m FROM e ORDER BY m NULLS LAST LIMIT 1";
    assert_still_wrong(sql, ["", " ROWS 9 PRECEDING"], &["5"]).await
}

/// `filter_pushdown`
#[tokio::test]
async fn a_filter_without_columns_moves_below_an_aggregate_without_keys() -> Result<()> {
    let sql = "SELECT count(*) FROM e HAVING (SELECT max(id) FROM u) > @";
    assert_still_wrong(sql, ["4", "count(*)"], &[]).await
}

/// `filter_pushdown`
#[tokio::test]
async fn a_random_filter_moves_below_an_aggregate() -> Result<()> {
    let sql = "SELECT min(c) FROM (SELECT n % 100, count(*) AS c FROM range(1000) t(n) GROUP BY 1) WHERE random() < @";
    assert_still_wrong(sql, ["0.5", "c / 20.0"], &["10"]).await
}

/// `subqueries::Decorrelate`
#[tokio::test]
async fn a_lateral_join_below_another_is_skipped() -> Result<()> {
    let sql =
        "SELECT count(*) FROM u JOIN LATERAL (SELECT e.id AS k FROM e WHERE e.uid = u.id) x ON x.k = u.id
               JOIN LATERAL (SELECT e.id FROM e WHERE e.id = u.id) y ON true WHERE u.id < @";
    assert_still_fails(sql, ["(SELECT max(n) FROM e)", "7"], "OuterReferenceColumn").await
}

/// `null_safe_joins`
#[tokio::test]
async fn an_equality_matches_nulls_in_a_null_safe_join() -> Result<()> {
    let sql = "SELECT count(*) FROM e a LEFT JOIN e b ON a.id @ b.id WHERE a.n = b.n";
    assert_still_wrong(sql, ["IS NOT DISTINCT FROM", "="], &["2"]).await
}

/// `sort_limits`
#[tokio::test]
async fn the_limit_of_a_sort_moves_below_a_window() -> Result<()> {
    let sql = "SELECT row_number() OVER (PARTITION BY uid ORDER BY id), count(*) OVER ()
               FROM (SELECT * FROM e UNION ALL SELECT * FROM e) ORDER BY uid, id@ LIMIT 1";
    assert_still_wrong(sql, ["", ", 1, code"], &["1", "8"]).await
}

/// `field_pushdown::physical_plan`
#[tokio::test]
async fn field_pushdown_confuses_the_sides_of_a_join() -> Result<()> {
    let sql = "SELECT id, min(s.x) FROM (SELECT @ FROM t a JOIN t b ON b.id = a.id + 2) q GROUP BY id";
    assert_still_wrong(sql, ["b.*", "b.id, b.s"], &["3", "3"]).await
}

/// `field_pushdown::physical_plan`
#[tokio::test]
async fn field_pushdown_swaps_the_columns_of_a_union() -> Result<()> {
    let sql = "SELECT s, z, @ FROM (SELECT z, s, id FROM t
               UNION ALL SELECT z, s, k AS id FROM (SELECT z, s, id + 1 AS k FROM t y)) ORDER BY 1 DESC LIMIT 1";
    assert_still_wrong(sql, ["z.x", "13"], &["{x: 3}", "{x: 13}", "13"]).await
}

/// `field_pushdown::physical_plan`
#[tokio::test]
async fn field_pushdown_changes_one_term_of_a_recursion() -> Result<()> {
    let sql = "WITH RECURSIVE c AS (SELECT id, s FROM t UNION ALL SELECT id + 1, s FROM c WHERE id < 2)
               SELECT count(@) FROM c";
    assert_still_fails(sql, ["s.x", "s"], "same number of columns").await
}

/// `field_pushdown::QualifyJoinKeys`
#[tokio::test]
async fn field_pushdown_loses_a_computed_join_key() -> Result<()> {
    let sql = "SELECT count(*) FROM t a JOIN t b ON abs(a.@) = b.id";
    assert_still_fails(sql, ["s.x", "id"], "No field named").await
}

/// `aggregate_statistics`
#[tokio::test]
async fn statistics_answer_the_wrong_aggregate() -> Result<()> {
    let sql = "SELECT count(*) FILTER (WHERE c < 0) FROM (SELECT count(*) AS c FROM e@) d";
    assert_still_fails(sql, ["", " WHERE id > 1"], "Assertion failed").await
}

/// `projection_pushdown`
#[tokio::test]
async fn a_projection_below_a_filter_reads_the_wrong_column() -> Result<()> {
    let sql = "SELECT @, b.n FROM e a FULL JOIN e b ON a.id = b.uid WHERE a.n IS NULL ORDER BY 1, 2";
    assert_still_wrong(sql, ["a.id + a.uid", "a.id + (a.id + 1) / 2"], &["2", "5", "2", "", "6", ""]).await
}

/// `projection_pushdown`
#[tokio::test]
async fn a_join_condition_leaves_its_case() -> Result<()> {
    let sql = "SELECT count(*) FROM u a JOIN u b ON CASE WHEN a.id = 3 THEN replace(a.id || 'x', '3x', '3')::BIGINT @";
    assert_still_fails(sql, ["> b.id END", "END > b.id"], "Cannot cast").await
}

/// `false_properties`
#[tokio::test]
async fn uniqueness_moves_to_another_column() -> Result<()> {
    let sql = "SELECT rank() OVER (ORDER BY count(*) DESC) AS k, id FROM u GROUP BY id ORDER BY k@, id DESC";
    assert_still_wrong(sql, ["", " % 9"], &["1", "3", "1", "2", "1", "1"]).await
}

/// `false_properties`
#[tokio::test]
async fn a_join_claims_the_order_of_both_sides() -> Result<()> {
    let sql = "SELECT x.uid, y.id FROM (SELECT * FROM e ORDER BY @ LIMIT 2) y
               JOIN (SELECT * FROM e ORDER BY uid LIMIT 9) x ON x.uid = y.uid ORDER BY 1, 2";
    assert_still_wrong(sql, ["id", "id % 9"], &["1", "1", "1", "1", "1", "2", "1", "2"]).await
}

/// `false_properties`
#[tokio::test]
async fn unnest_confuses_columns_of_one_name() -> Result<()> {
    let sql = "SELECT a.id, b.id, unnest([0]) FROM u a, u b WHERE b.id @ ORDER BY 1 DESC";
    assert_still_wrong(sql, ["= 1", "% 9 < 2"], &["3", "1", "0", "2", "1", "0", "1", "1", "0"]).await
}

/// `top_down_join_key_reordering` in `session`
#[tokio::test]
async fn reordered_group_keys_of_one_name_are_confused() -> Result<()> {
    let sql = "WITH g AS (SELECT unnest([1, 2]) AS a)
               SELECT x, y FROM (SELECT g.a AS x, h.a AS y, count(*) FROM g, g h GROUP BY g.a, h.a) c
               JOIN (SELECT unnest([1]) AS i, unnest([2]) AS j) v ON @";
    assert_still_wrong(sql, ["y = j AND x = i", "x = i AND y = j"], &["1", "2"]).await
}

/// `dialect::simplifier_guards`
#[tokio::test]
async fn a_decimal_times_zero_loses_its_scale() -> Result<()> {
    let sql = "SELECT sum(CASE WHEN id = 1 THEN @ ELSE v END)::DOUBLE
               FROM (SELECT id, coalesce(id / 4.0, 0)::DECIMAL(10, 2) AS v FROM u)";
    assert_still_wrong(sql, ["v * 0", "0"], &["1.25"]).await
}

/// `dialect::simplifier_guards`
#[tokio::test]
async fn a_comparison_drops_a_try_cast() -> Result<()> {
    let sql = "SELECT count(*) FROM u WHERE try_cast(id * 6 AS DECIMAL(2, 1))@ > 5";
    assert_still_wrong(sql, ["", "::DOUBLE"], &["1"]).await
}

/// `dialect::simplifier_guards`
#[tokio::test]
async fn a_list_of_one_subquery_loses_its_null() -> Result<()> {
    let sql = "SELECT count(*) FROM u WHERE id @ (coalesce((SELECT n FROM e WHERE id = 9)))";
    assert_still_wrong(sql, ["NOT IN", "<>"], &["0"]).await
}

/// `dialect::regexes`
#[tokio::test]
async fn each_alternative_evaluates_a_random_text() -> Result<()> {
    let sql = "SELECT count(*) FROM range(1000) WHERE regexp_like(CASE WHEN random() < 0.5 THEN 'a1' ELSE 'b2' END, '@')";
    assert_still_wrong(sql, ["a1|b2", "(a1|b2)"], &["1000"]).await
}

/// `dialect::keys`
#[tokio::test]
async fn distinct_on_miscounts_a_repeated_key() -> Result<()> {
    let sql = "SELECT DISTINCT ON (@) id, n FROM e ORDER BY @, id";
    assert_still_fails(sql, ["uid, uid", "uid"], "replace_distinct_aggregate").await
}

/// `dynamic_filters`
#[tokio::test]
async fn a_top_k_filter_misreads_nested_keys() -> Result<()> {
    let dir = concat!(env!("CARGO_TARGET_TMPDIR"), "/nested-keys");
    let sql = format!(
        "SET datafusion.execution.parquet.pushdown_filters = true;
         SET datafusion.execution.target_partitions = 1;
         COPY (SELECT 0 AS unused, 1 AS a, 0 AS b) TO '{dir}/1.parquet';
         COPY (SELECT 0 AS unused, 2 AS a, 0 AS b) TO '{dir}/2.parquet';
         CREATE EXTERNAL TABLE f STORED AS PARQUET LOCATION '{dir}/';
         SELECT a, b FROM f ORDER BY a + b DESC@ LIMIT 1"
    );
    assert_still_fails(&sql, [", b", ""], "references column 'a'").await
}

/// `dynamic_filters`
#[tokio::test]
async fn the_filter_of_a_join_rejects_lists_if_one_has_a_null() -> Result<()> {
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/list-keys.parquet");
    let sql = format!(
        "SET datafusion.execution.parquet.pushdown_filters = true;
         COPY e TO '{file}';
         CREATE EXTERNAL TABLE f STORED AS PARQUET LOCATION '{file}';
         SELECT count(*) FROM f a JOIN f b ON @"
    );
    assert_still_wrong(&sql, ["[a.n] = [b.n]", "a.n IS NOT DISTINCT FROM b.n"], &["6"]).await
}
