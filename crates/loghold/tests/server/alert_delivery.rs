//! How alerts reach their receivers: formats, links, pacing, test messages and Alertmanager's peers.

use std::time::Duration;

use serde_json::{Value, json};
use url::Url;

use crate::harness::webhook::{RETRY_AFTER_SECONDS, SECRET, Webhook};
use crate::harness::{TestServer, assert_contains, text, wait_until};

const ALWAYS: &str = "SELECT 'on' AS summary";

fn keys(object: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> = object.as_object().unwrap().keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn each_format_has_its_own_body_in_which_log_text_mentions_nobody() {
    let server = TestServer::start_with_empty_config("");
    server.append(
        "app",
        json!({"msg": "@everyone <@1> <at>Ann</at> <users/all> {{DATE(x)}} & `x`"}).to_string(),
    );
    let hooks = ["text", "discord", "teams"].map(|format| (format, Webhook::start()));
    let rule = |(format, hook): &(&str, Webhook)| {
        format!("{}format = '{format}'\n", hook.rule(format, "SELECT msg AS summary FROM app"))
    };
    server.reload(&hooks.iter().map(rule).collect::<String>());
    let [plain, discord, teams] = hooks.each_ref().map(|(_, hook)| hook.take(1).remove(0));

    assert_eq!(keys(&plain), ["text"]);
    assert_contains(
        text(&plain["text"]),
        "`@\u{200b}everyone &lt;@\u{200b}1&gt; &lt;at&gt;Ann&lt;/at&gt; &lt;users/all&gt;",
    );

    assert_eq!(keys(&discord), ["allowed_mentions", "content", "flags"]);
    assert_eq!(discord["allowed_mentions"], json!({"parse": []}));
    assert_contains(text(&discord["content"]), "FIRING: discord\n`@\u{200b}everyone <@\u{200b}1> <at>");
    assert_contains(&hooks[1].1.requests()[0].1, "?wait=true");

    let attachment = &teams["attachments"][0];
    assert_eq!(
        [&teams["type"], &attachment["contentType"]],
        ["message", "application/vnd.microsoft.card.adaptive"]
    );
    let run = &attachment["content"]["body"][1]["inlines"][0];
    assert_eq!(run["type"], "TextRun");
    assert!(["<at>", "{{", "@e"].iter().all(|markup| !text(&run["text"]).contains(markup)), "{run}");
    assert_contains(text(&attachment["content"]["actions"][0]["url"]), "/#/streams/app?sql=");
}

#[test]
fn a_link_names_the_proxy_and_gives_the_rows_of_its_alert_later() {
    let (server, hook) =
        (TestServer::start_with_empty_config("--external-url https://example.com/logs/"), Webhook::start());
    server.append("app", r#"{"msg":"down"}"#);
    let sql =
        "SELECT msg, count(*) AS value FROM app WHERE _appended_at > now() - INTERVAL 5 SECOND GROUP BY ALL";
    server.reload(&hook.rule("recent", sql));
    wait_until("the alert fires", || {
        server.append("app", r#"{"msg":"down"}"#);
        !hook.requests().is_empty()
    });
    let fired = hook.expect(&["firing recent", "resolved recent"]).remove(0);
    server.append("app", r#"{"msg":"later"}"#);

    let route = text(&fired["url"]).strip_prefix("https://example.com/logs/#").expect("the proxy's URL");
    let route = Url::parse(&format!("http://page{route}")).unwrap();
    let parameter = |name: &str| route.query_pairs().find(|(key, _)| key == name).unwrap().1.into_owned();
    let rows = server.rows(&json!({"sql": parameter("sql"), "as_of": parameter("at")}).to_string());
    assert_eq!((&rows[0]["msg"], &rows[1]), (&json!("down"), &Value::Null));
}

#[test]
fn a_burst_is_paced_and_waits_as_long_as_the_receiver_asks() {
    let (server, hook) = (TestServer::start_with_empty_config(""), Webhook::start());
    hook.respond_with(429);
    server.reload(&hook.rule("burst", "SELECT value AS n FROM range(3)"));
    server.wait_condition_mentions("it responds with 429");
    hook.respond_with(200);
    hook.expect(&["firing burst"; 3]);

    let times: Vec<_> = hook.requests().into_iter().map(|(time, _)| time).collect();
    let [.., rejected, first, _, last] = times[..] else { panic!("{times:?}") };
    assert!(first - rejected >= Duration::from_secs(RETRY_AFTER_SECONDS), "{times:?}");
    assert!(last - rejected >= Duration::from_secs(RETRY_AFTER_SECONDS + 2), "{times:?}");
}

#[test]
fn a_test_message_shows_the_response_of_a_receiver_whose_url_is_in_a_file() {
    let (server, hook, other) = (TestServer::start_with_empty_config(""), Webhook::start(), Webhook::start());
    let config = "[alerts.quiet]\nsql = 'SELECT 1 AS value WHERE false'\nwebhook-file = 'hook'\n";
    server.write("hook", format!("{}\r\n", hook.url));
    server.reload(config);
    assert_contains(server.run("alert test quiet").stdout, "accepted");
    assert_contains(text(&hook.take(1)[0]["text"]), "TEST: quiet");

    hook.respond_with(400);
    let shown = server.spawn("alert test quiet").exit(1).stdout;
    assert!(shown.contains("400 Bad Request: no such hook") && !shown.contains(SECRET), "{shown}");
    assert_contains(server.fail(3, "alert test other"), "no alert rule other");

    server.write("hook", &other.url);
    server.reload(config);
    server.run("alert test quiet");
    assert_eq!(other.take(1).len(), 1);
    server.assert_healthy();
}

#[test]
fn each_peer_of_an_alertmanager_hears_of_an_alert_and_of_the_removal_of_its_rule() {
    let server = TestServer::start_with_empty_config("");
    let [failing, working] = [Webhook::start(), Webhook::start()];
    failing.respond_with(500);
    server.reload(&format!(
        "alertmanager = ['{}', '{}']\n[alerts.on]\nsql = \"{ALWAYS}\"\n",
        failing.url, working.url
    ));
    let wait_for = |peer: &Webhook, is_resolved: bool| {
        let matches = |body: &Value| {
            let alert = &body[0];
            alert["labels"]["alertname"] == "on" && (alert["endsAt"] == alert["startsAt"]) == is_resolved
        };
        wait_until(&format!("resolved is {is_resolved}"), || peer.take(0).iter().any(matches));
    };
    wait_for(&working, false);
    server.wait_condition_mentions("cannot notify its Alertmanager 1");
    assert_contains(server.spawn("status").exit_with_any(&[0, 1, 4]).stdout, "no such hook");
    failing.respond_with(200);
    wait_for(&failing, false);

    server.reload("");
    wait_for(&working, true);
    wait_for(&failing, true);
}
