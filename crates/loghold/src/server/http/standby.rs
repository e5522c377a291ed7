//! The HTTP API port of a standby. Serves health probes and metrics locally, and proxies all other requests to the
//! owner, which performs their authorization.

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::Body;
use http_server::{FORWARDED, header};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode, Version};
use tokio::sync::watch;

use crate::server::access::Credentials;
use crate::server::forward::Peer;
use crate::server::http::endless::until_stop;
use crate::server::http::permission::expect_permitted;
use crate::server::http::protocol::Protocol;
use crate::server::http::reply::{PLAIN_METRICS, Problem, text};
use crate::server::http::stream_metrics::STANDBY_HELP;
use crate::server::rights::Scope;
use crate::server::to_owner::{Port, Route, connect};

const FORWARDED_FOR: &str = "x-forwarded-for";

pub(in crate::server) async fn answer(
    (credentials, route, running): (Arc<Credentials>, watch::Receiver<Route>, watch::Receiver<()>),
    request: Request<Incoming>,
    client: Option<IpAddr>,
) -> Response<Body> {
    let protocol = Protocol::of(&request);
    let version = request.version();
    let result = match request.uri().path() {
        path @ ("/livez" | "/readyz" | "/metrics") => {
            own_answer(path, &request, &credentials, &route.borrow())
        }
        _ if let Err(problem) = protocol.expect_spoken(version) => Err(problem),
        // Never proxy a request twice, which could create a forwarding loop.
        _ if request.headers().contains_key(FORWARDED) => {
            Err(Problem::new("busy", "another daemon has taken this one for the owner"))
        }
        _ => pass_on(request, client, route, running).await,
    };
    protocol.translate(result.unwrap_or_else(|problem| problem.response()), version)
}

fn own_answer(
    path: &str,
    request: &Request<Incoming>,
    credentials: &Credentials,
    route: &Route,
) -> Result<Response<Body>, Problem> {
    let permissions = expect_permitted(request.headers(), credentials.token.as_ref(), path != "/metrics")?;
    let may_monitor = permissions.has(Scope::Monitor);
    Ok(match (path, route.why_not_ready()) {
        ("/livez", _) => text("text/plain", "ok\n"),
        ("/readyz", None) => text("text/plain", "[+] standing by\nready\n"),
        ("/readyz", Some(reason)) => {
            let reason = if may_monitor { reason } else { "nothing can be passed on to the owner" };
            let mut response = text("text/plain", format!("[-] standing by: {reason}\nnot ready\n"));
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            response
        }
        _ if !may_monitor => {
            return Err(Problem::new("no_scope", "this needs a token with the scope monitor"));
        }
        _ => text(
            PLAIN_METRICS,
            format!(
                "# HELP loghold_standby {STANDBY_HELP}\n# TYPE loghold_standby gauge\nloghold_standby 1\n"
            ),
        ),
    })
}

async fn pass_on(
    request: Request<Incoming>,
    client: Option<IpAddr>,
    route: watch::Receiver<Route>,
    running: watch::Receiver<()>,
) -> Result<Response<Body>, Problem> {
    // The client is not authenticated yet, so the error must not reveal host names.
    let owner_unreachable =
        |_| Problem::new("busy", "this daemon stands by, and reaches no owner: its /readyz says why");
    let (connection, _) = connect((route, running.clone()), Port::Operators, Peer::accepted_line)
        .await
        .map_err(owner_unreachable)?;
    let mut request = request.map(Body::new);
    *request.version_mut() = request.version().min(Version::HTTP_11);
    // Keep an `X-Forwarded-For` from an upstream proxy, because it has the real client address.
    if header(request.headers(), FORWARDED_FOR).is_none()
        && let Some(client) = client
        && let Ok(client) = client.to_string().parse()
    {
        request.headers_mut().insert(FORWARDED_FOR, client);
    }
    let is_read_only = request.method().is_safe() || request.uri().path() == "/v1/query";
    let effect = if is_read_only { "" } else { ", and a change may still appear" };
    let owner_lost = |_| Problem::new("busy", format!("the owner has gone away before it answered{effect}"));
    let response = connection.send(request).await.map_err(owner_lost)?;
    Ok(until_stop(response.map(Body::new), running))
}
