//! What a pin or a drop does to the alert rules and views that read its column.

use serde_json::json;

use crate::alerts::first_rule;
use crate::harness::webhook::Webhook;
use crate::harness::{TestServer, assert_contains, pluck, text, wait_until};
use crate::views::create;

const LINE: &str = r#"10.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "GET /pay HTTP/1.1" 500 12 "-" "curl""#;

/// Returns what a warning says between two phrases.
#[track_caller]
fn between<'w>(warning: &'w str, before: &str, after: &str) -> &'w str {
    warning.split_once(before).and_then(|(_, rest)| rest.split_once(after)).expect(warning).0
}

#[test]
fn a_parsing_pin_is_refused_until_the_rule_on_its_lines_has_the_rewrite() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.write("access.log", format!("{LINE}\n"));
    server.run("append web access.log");
    let config = |line: &str| {
        hook.rule(
            "errors",
            &format!("SELECT count(*) AS value FROM web WHERE {line} LIKE '%500%' HAVING value > 0"),
        ) + &hook.rule("none", "SELECT count(*) AS value FROM web HAVING value = 0")
    };
    server.reload(&config("_text"));
    hook.expect(&["firing errors"]);

    let pin = "stream pin web _text 'fields(access_log)'";
    let error = server.fail(2, pin);
    assert!(error.contains("the alert rule errors") && !error.contains("rule none"), "{error}");
    let rewritten = config(between(&error, "write ", " instead"));
    server.reload(&rewritten);
    let evaluated = || first_rule(&server)["evaluated_unix_ms"].as_u64();
    let first = evaluated();
    wait_until("the rule has run again", || evaluated() > first);

    server.run(pin);
    assert_contains(
        text(&hook.expect(&["firing LogholdAlertRuleFailed"])[0]["text"]),
        "the schema of web has changed",
    );
    server.wait_conditions(&["alert_rule_failing"]);
    server.reload(&rewritten);
    hook.expect(&["resolved LogholdAlertRuleFailed"]);
    server.assert_healthy();
    assert_eq!(pluck(&first_rule(&server)["firing"], "value"), json!(["1"]));
}

#[test]
fn a_reload_accepts_no_pin_that_would_resolve_alerts() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.append("t", r#"{"zip":"007"}"#);
    let config = hook.rule("zeros", "SELECT 1 AS value FROM t WHERE zip::VARCHAR LIKE '00%'");
    server.reload(&config);
    hook.expect(&["firing zeros"]);
    server.run("stream pin t zip long");
    hook.expect(&["firing LogholdAlertRuleFailed"]);
    server.reload(&config);
    wait_until("the reload is refused", || {
        first_rule(&server)["error"].to_string().contains("edit the rule's SQL")
    });
}

#[test]
fn a_new_misfit_resolves_no_alert_until_a_reload_and_other_misfits_do_not_count() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.append("web", r#"{"status":1,"n":1}{"status":"old"}{"status":502}"#);
    let sql =
        "SELECT status AS value FROM web WHERE _record = (SELECT max(_record) FROM web) AND status >= 500";
    let config = hook.rule("errors", sql);
    server.reload(&config);
    hook.expect(&["firing errors"]);
    server.append("web", r#"{"status":200,"n":"x"}"#);
    hook.expect(&["resolved errors"]);
    server.append("web", r#"{"status":502}"#);
    hook.expect(&["firing errors"]);

    server.append("web", r#"{"status":"502 Bad Gateway"}"#);
    assert_contains(
        text(&hook.expect(&["firing LogholdAlertRuleFailed"])[0]["text"]),
        "status has new values",
    );
    let evaluated = || first_rule(&server)["evaluated_unix_ms"].as_u64();
    let first = evaluated();
    wait_until("the rule has run again", || evaluated() > first);
    assert_eq!(pluck(&first_rule(&server)["firing"], "value"), json!(["502"]));
    server.reload(&config);
    wait_until("the alert is resolved", || first_rule(&server)["firing"] == json!([]));
}

#[test]
fn a_rule_is_protected_if_it_has_too_many_rows_or_has_skipped_its_scan_and_a_reload_accepts_the_change() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.append_numbers("t", 0..120);
    let config = hook.rule("at_night", "SELECT n FROM t WHERE epoch(now()) < 0")
        + &hook.rule("many", "SELECT n FROM t");
    server.reload(&config);
    server.wait_conditions(&["alert_rule_failing"]);
    wait_until("the rule has run", || first_rule(&server)["evaluated_unix_ms"].is_u64());

    let warning = server.run("stream pin t n text").stderr;
    assert!(
        warning.contains("the alert rule at_night") && warning.contains("the alert rule many"),
        "{warning}"
    );
    wait_until("the rule fails", || first_rule(&server)["error"].is_string());
    server.reload(&config);
    wait_until("the rule works", || first_rule(&server)["error"].is_null());
}

#[test]
fn an_alert_outlasts_the_widening_of_its_label() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.append_numbers("t", [7]);
    server.reload(&hook.rule("each", "SELECT n FROM t"));
    hook.expect(&["firing each"]);
    server.append("t", r#"{"n":1.5}"#);
    hook.expect(&["firing each"]);
    assert_eq!(pluck(&first_rule(&server)["firing"], "labels"), json!([{"n": "1.5"}, {"n": "7"}]));
}

#[test]
fn a_rule_that_reads_a_dropped_column_through_a_view_is_not_resolved() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    server.append("app", r#"{"user":{"name":"ann","mail":"a@b"},"n":1}"#);
    create(&server, "whole", "SELECT * FROM app");
    server.reload(&hook.rule("mail", "SELECT n FROM whole WHERE to_json(whole.user) LIKE '%a@b%'"));
    hook.expect(&["firing mail"]);
    let warning = server.run("stream drop-column app user.mail --yes").stderr;
    assert_contains(&warning, "the alert rule mail: user.mail is dropped");
    assert_contains(&warning, "the view whole: user.mail is dropped");
    hook.expect(&["firing LogholdAlertRuleFailed"]);
}

#[test]
fn each_rewrite_gives_a_view_its_earlier_result() {
    let server = TestServer::start("");
    server.append("t", r#"{"Code":7,"req":{"line":"a=1 b=2"},"other":1,"zip":"007"}"#);
    create(&server, "untouched", "SELECT other FROM t");
    for (column, pin) in
        [("code", "Code text"), ("req.line", "req.line 'fields(logfmt)'"), ("zip", "zip long")]
    {
        create(&server, "v", &format!("SELECT {column} AS x FROM t"));
        let before = server.rows("FROM v");
        let warning = server.run(&format!("stream pin t {pin}")).stderr;
        assert!(warning.contains("changes the view v:") && !warning.contains("untouched"), "{warning}");
        assert_ne!(server.rows("FROM v"), before);
        assert_eq!(
            server.rows(&format!("SELECT {} AS x FROM t", between(&warning, ", write ", "; `"))),
            before
        );
    }
}

#[test]
fn a_token_learns_no_name_of_a_view_that_it_may_not_see() {
    let mut server = TestServer::start("");
    server.append_numbers("app", [1]);
    server.append_numbers("salaries", [1]);
    create(&server, "joined", "SELECT app.n FROM app, salaries");
    server.write("tokens", "token-of-the-owner read=app administer=app\n");
    server.restart("--http-token tokens");
    let pinned = server.request("PUT", "/v1/streams/app/pins?column=n&type=text").token("token-of-the-owner");
    assert_eq!(pluck(&pinned.expect(200).json()["affected"], "name"), json!(["(hidden)"]));
}
