//! Answers at the operators' address of a standby. Probes and metrics are its own, and all else goes to the owner.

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
    let (protocol, version) = (Protocol::of(&request), request.version());
    let answer = match request.uri().path() {
        path @ ("/livez" | "/readyz" | "/metrics") => {
            own_answer(path, &request, &credentials, &route.borrow())
        }
        _ if let Err(problem) = protocol.expect_spoken(version) => Err(problem),
        // A request of another daemon is never passed on again.
        _ if request.headers().contains_key(FORWARDED) => {
            Err(Problem::new("busy", "another daemon has taken this one for the owner"))
        }
        _ => pass_on(request, client, (route, running)).await,
    };
    protocol.translate(answer.unwrap_or_else(|problem| problem.response()), version)
}

fn own_answer(
    path: &str,
    request: &Request<Incoming>,
    credentials: &Credentials,
    route: &Route,
) -> Result<Response<Body>, Problem> {
    let may_monitor = expect_permitted(request.headers(), credentials.token.as_ref(), path != "/metrics")?
        .has(Scope::Monitor);
    Ok(match (path, route.why_not_ready()) {
        ("/livez", _) => text("text/plain", "ok\n"),
        ("/readyz", None) => text("text/plain", "[+] standing by\nready\n"),
        ("/readyz", Some(why)) => {
            let why = if may_monitor { why } else { "nothing can be passed on to the owner" };
            let mut answer = text("text/plain", format!("[-] standing by: {why}\nnot ready\n"));
            *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            answer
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
    way: (watch::Receiver<Route>, watch::Receiver<()>),
) -> Result<Response<Body>, Problem> {
    // The client has shown no token yet, so the answer names no machine.
    let unreached =
        |_| Problem::new("busy", "this daemon stands by, and reaches no owner: its /readyz says why");
    let running = way.1.clone();
    let (line, _) = connect(way, Port::Operators, Peer::accepted_line).await.map_err(unreached)?;
    let mut request = request.map(Body::new);
    *request.version_mut() = request.version().min(Version::HTTP_11);
    // The address that a proxy before this daemon has added is the one that people want to see.
    if let Some(Ok(client)) =
        client.filter(|_| header(request.headers(), FORWARDED_FOR).is_none()).map(|ip| ip.to_string().parse())
    {
        request.headers_mut().insert(FORWARDED_FOR, client);
    }
    let only_reads = request.method().is_safe() || request.uri().path() == "/v1/query";
    let effect = if only_reads { "" } else { ", and a change may still appear" };
    let gone = |_| Problem::new("busy", format!("the owner has gone away before it answered{effect}"));
    Ok(until_stop(line.send(request).await.map_err(gone)?.map(Body::new), running))
}
