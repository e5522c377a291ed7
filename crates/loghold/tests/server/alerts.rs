//! Alert rules, and the messages that a webhook gets.

use serde_json::{Value, json};

use crate::harness::webhook::{REJECTED, SECRET, Webhook};
use crate::harness::{TestServer, assert_contains, pluck, text, wait_until};

/// The newest record of each service says whether it is down.
const DOWN: &str = "SELECT service, count(*) AS value, arg_max(msg, _record) AS summary FROM app GROUP BY ALL \
                    HAVING summary <> 'up'";

/// Starts a server whose stream `app` has the service `cart`, which is up.
fn start_with(config: &str) -> TestServer {
    let server = TestServer::start_with_empty_config("");
    report(&server, "up");
    server.reload(config);
    server
}

fn report(server: &TestServer, message: &str) {
    server.append("app", json!({"service": "cart", "msg": message}).to_string());
}

pub(crate) fn first_rule(server: &TestServer) -> Value {
    server.get("/v1/overview").expect(200).json()["alerts"][0].clone()
}

fn wait_for_summary(server: &TestServer, summary: &Value) {
    wait_until(&format!("the summary is {summary}"), || {
        first_rule(server)["firing"][0]["summary"] == *summary
    });
}

#[test]
fn a_webhook_hears_once_that_an_alert_fires_and_once_that_it_is_resolved() {
    let hook = Webhook::start();
    let mut server = start_with(&hook.rule("Cart_down", DOWN));
    let sly = "<!channel> @here `x`\n[a](http://b) & <@U1>";
    report(&server, sly);
    let fired = hook.expect(&["firing Cart_down"]).remove(0);
    assert_eq!((&fired["labels"], &fired["summary"]), (&json!({"service": "cart"}), &json!(sly)));
    let quoted =
        "`service=cart, value 2: &lt;!channel&gt; @\u{200b}here 'x' [a](http://b) &amp; &lt;@\u{200b}U1&gt;`";
    assert_contains(text(&fired["text"]), &format!("FIRING: Cart_down\n{quoted}\nhttp://"));
    assert_contains(text(&fired["url"]), "/#/streams/app?sql=SELECT");

    server.reload(&hook.rule("Cart_down", &format!("{DOWN} LIMIT 5")));
    report(&server, "still down");
    wait_for_summary(&server, &json!("still down"));
    assert_contains(server.run("status").stdout, "Cart_down service=cart, value 3: still down");
    report(&server, "up");
    hook.expect(&["resolved Cart_down"]);

    report(&server, "down");
    hook.expect(&["firing Cart_down"]);
    server.terminate();
    server.restart("--config loghold.toml");
    hook.expect(&["firing Cart_down"]);
    server.reload("");
    assert_eq!(first_rule(&server), Value::Null);
    hook.expect(&[]);
}

#[test]
fn a_failing_rule_is_an_alert_of_its_own_and_resolves_no_other() {
    let hook = Webhook::start();
    let server = start_with(&hook.rule("down", DOWN));
    report(&server, "no response");
    hook.expect(&["firing down"]);
    for (sql, error) in [
        ("SELECT nothing FROM app", "no column nothing"),
        ("SELECT count(*) FROM app", "needs another name"),
        ("SELECT 'cart' AS service, repeat('x', 1000) AS summary FROM range(20000)", "too many rows"),
    ] {
        server.reload(&hook.rule("down", sql));
        assert_contains(text(&hook.expect(&["firing LogholdAlertRuleFailed"])[0]["text"]), error);
        server.wait_conditions(&["alert_rule_failing"]);
        assert_eq!(pluck(&first_rule(&server)["firing"], "labels"), json!([{"service": "cart"}]));
        server.reload(&hook.rule("down", DOWN));
        hook.expect(&["resolved LogholdAlertRuleFailed"]);
        server.assert_healthy();
    }
    server.reload(&hook.rule("down", "SELECT value AS n FROM range(101)"));
    server.wait_conditions(&["alert_rule_failing"]);
    let firing = pluck(&first_rule(&server)["firing"], "labels");
    assert!(firing[99] == json!({"service": "cart"}) && firing[100].is_null(), "{firing}");
}

#[test]
fn an_alert_that_ends_while_its_webhook_fails_is_delivered_later_and_the_url_stays_secret() {
    let hook = Webhook::start();
    hook.respond_with(302);
    let server = start_with(&hook.rule("down", DOWN));
    report(&server, "down");
    server.wait_condition_mentions("cannot notify its webhook: it responds with 302");
    hook.respond_with(503);
    report(&server, "up");
    wait_for_summary(&server, &Value::Null);
    let commands = ["status", "status -o json", "debug bundle", "config show --config loghold.toml"];
    let mut shown = commands.map(|command| server.spawn(command).exit_with_any(&[0, 1, 4]).stdout).to_vec();
    hook.respond_with(200);
    hook.expect(&["firing down", "resolved down"]);
    server.wait_conditions(&[]);

    let unreachable = hook.rule("down", "SELECT 1 AS value").replace("http://", "https://");
    server.reload(&unreachable.replace("127.0.0.1:", "127.0.0.2:"));
    server.wait_conditions(&["alert_delivery_failing"]);
    shown.extend([server.conditions().to_string(), server.log()]);
    assert!(shown.iter().all(|output| output.contains("down") && !output.contains(SECRET)), "{shown:#?}");
    server.reload(&hook.rule("down", "SELECT 1 AS value"));
    hook.expect(&["firing down"]);
}

#[test]
fn a_token_sees_only_the_rules_whose_tables_it_may_read() {
    let hook = Webhook::start();
    let mut server = TestServer::start("");
    report(&server, "up");
    server.append("salaries", r#"{"name":"ann"}"#);
    let rules = [
        hook.rule("own", "SELECT msg AS summary FROM app"),
        hook.rule("joined", "SELECT name FROM app, salaries"),
        hook.rule("catalog", "SELECT table_name FROM app, information_schema.tables"),
        hook.rule("broken", "SELECT name::INT AS n FROM salaries"),
    ];
    server.write("loghold.toml", rules.concat());
    server
        .write("tokens", "token-of-the-admin\ntoken-of-the-reader read=app\ntoken-of-the-monitor monitor\n");
    server.restart("--config loghold.toml --http-token tokens");
    let get =
        |path: &str, who: &str| server.get(path).token(&format!("token-of-the-{who}")).expect(200).json();
    wait_until("all rules are evaluated", || {
        !pluck(&get("/v1/overview", "admin")["alerts"], "evaluated_unix_ms").to_string().contains("null")
    });
    assert_contains(text(&get("/v1/overview", "admin")["alerts"][0]["error"]), "'ann'");
    assert_eq!(pluck(&get("/v1/overview", "reader")["alerts"], "name"), json!(["own"]));
    let status = get("/v1/status", "monitor").to_string();
    assert!(status.contains("alert_rule_failing") && !status.contains("'ann'"), "{status}");
}

#[test]
fn a_rejected_message_does_not_hold_back_the_others() {
    let hook = Webhook::start();
    let server = start_with(&hook.rule("down", DOWN));
    report(&server, REJECTED);
    server.wait_conditions(&["alert_delivery_failing"]);
    server.append("app", r#"{"service":"shop","msg":"down"}"#);
    assert_eq!(hook.expect(&["firing down"])[0]["labels"], json!({"service": "shop"}));
}
