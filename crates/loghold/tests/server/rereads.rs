//! A CTE or view that is read twice agrees with itself, and a view keeps its order, although threads take files in any order.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains};
use crate::views::create;

const FILES: u64 = 4;
const FILE_ROWS: u64 = 3000;
const ROWS: u64 = FILES * FILE_ROWS;
const USERS: u64 = 40;

/// The users take turns. Amounts have cents, so their sums depend on their order.
fn with_sales() -> TestServer {
    let server = TestServer::start(&format!("{SEAL_AT_ONCE} --postgres 0"));
    for file in 0..FILES {
        let record =
            |id: u64| format!(r#"{{"id":{id},"uid":{},"amount":{}.{:02}}}"#, id % USERS, id % 199, id % 97);
        server.append(
            "sales",
            (file * FILE_ROWS..(file + 1) * FILE_ROWS).map(record).collect::<Vec<_>>().join("\n"),
        );
        server.wait_sealed();
    }
    server
}

#[track_caller]
fn assert_on_both_ports(server: &TestServer, sql: &str, expected: u64) {
    assert_eq!(server.rows(sql), json!([{"n": expected}]), "{sql}");
    assert_eq!(server.postgres("").rows(sql), [[expected.to_string()]], "{sql}");
}

fn plan(server: &TestServer, sql: &str) -> String {
    server.rows(&format!("EXPLAIN {sql}")).to_string()
}

#[test]
fn a_relation_that_is_read_twice_is_computed_once() {
    let server = with_sales();
    let difference = "SELECT count(*) AS n FROM (SELECT * FROM r EXCEPT SELECT * FROM r) d";
    for relation in [
        "SELECT uid, sum(amount) AS total FROM sales GROUP BY uid",
        "SELECT id, row_number() OVER (PARTITION BY uid % 2 ORDER BY uid) AS position FROM sales",
        "SELECT id FROM sales LIMIT 1000",
        "SELECT id FROM sales WHERE random() < 0.5",
    ] {
        let with_cte = format!("WITH r AS ({relation}) {difference}");
        assert_contains(plan(&server, &with_cte), "MaterializedCteExec");
        assert_on_both_ports(&server, &with_cte, 0);

        create(&server, "r", relation);
        assert_contains(plan(&server, difference), "MaterializedCteExec");
        assert_on_both_ports(&server, difference, 0);
    }

    // The second read is within another view or CTE.
    create(&server, "copy", "SELECT * FROM r");
    assert_on_both_ports(
        &server,
        "SELECT count(*) AS n FROM (SELECT * FROM r EXCEPT SELECT * FROM copy) d",
        0,
    );
    let through_cte =
        "WITH c AS (SELECT * FROM r) SELECT count(*) AS n FROM (SELECT * FROM c EXCEPT SELECT * FROM c) d";
    assert_on_both_ports(&server, through_cte, 0);
}

#[test]
fn a_plain_cte_is_inlined_unless_the_query_materializes_it() {
    let server = with_sales();
    let sql =
        "WITH r AS @ (SELECT id FROM sales WHERE uid = 1) SELECT count(*) AS n FROM r a JOIN r b USING (id)";
    for (clause, is_materialized) in [("", false), ("NOT MATERIALIZED", false), ("MATERIALIZED", true)] {
        let sql = sql.replace('@', clause);
        let on_port = server.postgres("").rows(&format!("EXPLAIN {sql}")).concat().concat();
        for plan in [plan(&server, &sql), on_port] {
            assert_eq!(plan.contains("MaterializedCteExec"), is_materialized, "{plan}");
        }
        assert_on_both_ports(&server, &sql, ROWS / USERS);
    }
}

#[test]
fn a_materialized_cte_reads_only_what_its_readers_need() {
    let server = with_sales();
    let sql = "WITH r AS (SELECT *, rank() OVER (PARTITION BY uid ORDER BY id) AS position FROM sales)
               SELECT count(*) AS n FROM r a JOIN r b USING (position) WHERE a.uid = 1 AND b.uid = 2";
    let plan = plan(&server, sql);
    assert_contains(&plan, "TableScan: sales projection=[id, uid], partial_filters=[sales.uid IN");
    assert_on_both_ports(&server, sql, ROWS / USERS);
}

#[test]
fn a_view_keeps_its_order() {
    let server = with_sales();
    create(&server, "plain", "SELECT id, uid FROM sales");
    create(&server, "newest_first", "SELECT id, uid FROM sales ORDER BY id DESC");
    create(
        &server,
        "with_lookup",
        "SELECT id, (SELECT -id FROM sales b WHERE b.id = a.uid LIMIT 1) AS other FROM sales a",
    );

    let spans =
        "SELECT sum(b - a) AS n FROM (SELECT first(id) AS a, last(id) AS b FROM plain GROUP BY uid) x";
    assert_on_both_ports(&server, spans, USERS * (ROWS - USERS));
    let heads = "SELECT min(id) AS n FROM (SELECT (array_agg(id))[1] AS id FROM newest_first GROUP BY uid) x";
    assert_on_both_ports(&server, heads, ROWS - USERS);
    assert_on_both_ports(
        &server,
        "SELECT min(id) AS n FROM (SELECT id FROM newest_first LIMIT 10) x",
        ROWS - 10,
    );
    assert_on_both_ports(&server, "SELECT last(id) AS n FROM with_lookup WHERE id < 100 AND other <= 0", 99);
}
