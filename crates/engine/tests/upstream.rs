//! Reproduces the bugs that `src/optimizer` works around, on plain `DataFusion`. If a test fails after an upgrade, its bug
//! is fixed, and the workaround that it names may go.

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::error::Result;
use datafusion::prelude::{SessionConfig, SessionContext};

const TABLES: [&str; 2] = [
    "CREATE TABLE u (id BIGINT) AS VALUES (1), (2), (3)",
    "CREATE TABLE e (id BIGINT, uid BIGINT, n BIGINT, code TEXT)
     AS VALUES (1, 1, NULL, '1'), (2, 1, 5, '01'), (3, 2, 7, '2'), (4, 2, NULL, '02')",
];

/// Returns all cells, row by row. NULL is empty.
async fn cells(sql: &str) -> Result<Vec<String>> {
    let context = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2));
    for table in TABLES {
        context.sql(table).await?;
    }
    let mut cells = Vec::new();
    for batch in context.sql(sql).await?.collect().await? {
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

/// `subqueries::empty_groups::group_below_having`
#[tokio::test]
async fn a_lateral_join_keeps_a_row_that_having_rejects() -> Result<()> {
    let sql = "SELECT count(*) FROM u, LATERAL (SELECT count(*) AS c FROM e WHERE e.uid = u.id @";
    assert_still_wrong(sql, ["HAVING count(*) > 0) x", ") x WHERE c > 0"], &["2"]).await
}

/// `subqueries::empty_groups::having_as_case`
#[tokio::test]
async fn a_scalar_subquery_ignores_having() -> Result<()> {
    let sql = "SELECT (SELECT max(n) FROM e WHERE e.uid = u.id HAVING count(*) @) FROM u WHERE id = 1";
    assert_still_wrong(sql, ["< 2", "= 1"], &[""]).await
}

/// `subqueries::CompareWithSingleRow`
#[tokio::test]
async fn any_misses_the_count_of_an_empty_group() -> Result<()> {
    let sql = "SELECT id FROM u WHERE id > @ (SELECT count(*) FROM e WHERE e.uid = u.id)";
    assert_still_wrong(sql, ["ANY", ""], &["3"]).await
}

/// `subqueries::allowed`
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
