//! The HTTP API port of a standby. Serves health probes and metrics locally, and proxies all other requests to the
//! owner, which performs their authorization.

use std::net::IpAddr;
use std::sync::Arc;

use api::health::condition::STANDBY_FAILING;
use axum::body::Body;
use http_server::{FORWARDED, header};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::{Request, Response, StatusCode, Version};
use tokio::sync::watch;

use crate::auth::permissions::Scope;
use crate::http::monitor::stream_metrics::STANDBY_HELP;
use crate::http::response::protocol::{MCP_PATH, Protocol};
use crate::http::response::unbounded::end_on_shutdown;
use crate::http::response::{PROMETHEUS_TEXT, Problem, text};
use crate::http::routing::authentication::authenticate;
use crate::listeners::Credentials;
use crate::proxy::client::Upstream;
use crate::proxy::{Port, ProxyRoute, connect_to_owner};

const FORWARDED_FOR: &str = "x-forwarded-for";

pub(crate) async fn handle_request(
    credentials: Arc<Credentials>,
    route: watch::Receiver<ProxyRoute>,
    bucket_error: watch::Receiver<Option<String>>,
    running: watch::Receiver<()>,
    request: Request<Incoming>,
    client: Option<IpAddr>,
) -> Response<Body> {
    let protocol = Protocol::detect(&request);
    let version = request.version();
    let is_forwarded = request.headers().contains_key(FORWARDED);
    let result = match request.uri().path() {
        path @ ("/livez" | "/readyz" | "/metrics") => {
            handle_locally(path, &request, &credentials, &route.borrow(), bucket_error.borrow().as_deref())
        }
        _ if let Err(problem) = protocol.ensure_http_version(version) => Err(problem),
        // Reject a request that another server has already proxied, because forwarding it again could create a loop.
        _ if is_forwarded => Err(Problem::new(
            "busy",
            "another server forwarded this request here, but this server is not the owner",
        )),
        _ => proxy_to_owner(request, client, route, running).await,
    };
    let mut response = protocol.translate(result.unwrap_or_else(|problem| problem.to_response()), version);
    // At the end of a failover, this listener may accept a connection that the proxy has made for the new owner on the same
    // socket. The proxy probes each connection first, and this makes it try another one.
    if is_forwarded {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn handle_locally(
    path: &str,
    request: &Request<Incoming>,
    credentials: &Credentials,
    route: &ProxyRoute,
    bucket_error: Option<&str>,
) -> Result<Response<Body>, Problem> {
    let permissions = authenticate(request.headers(), credentials.tokens.as_ref(), path != "/metrics")?;
    let may_monitor = permissions.allows_all(Scope::Monitor);

    Ok(match (path, route.not_ready_reason()) {
        ("/livez", _) => text("text/plain", "ok\n"),
        // A standby without its bucket can still proxy requests, so it stays ready.
        ("/readyz", None) => {
            let reason = bucket_error
                .map(|error| if may_monitor { error } else { "requests to the bucket are failing" });
            let warning = reason.map_or_default(|reason| format!("[!] {STANDBY_FAILING}: {reason}\n"));
            text("text/plain", format!("[+] standing by\n{warning}ready\n"))
        }
        ("/readyz", Some(reason)) => {
            let reason = if may_monitor { reason } else { "requests cannot be forwarded to the owner" };
            let mut response = text("text/plain", format!("[-] standing by: {reason}\nnot ready\n"));
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            response
        }
        _ if !may_monitor => {
            return Err(Problem::new("no_scope", "this needs a token with the scope monitor"));
        }
        _ => text(
            PROMETHEUS_TEXT,
            format!(
                "# HELP loghold_standby {STANDBY_HELP}\n# TYPE loghold_standby gauge\nloghold_standby 1\n\
                 # HELP loghold_condition Current problems, by code.\n# TYPE loghold_condition gauge\n\
                 loghold_condition{{code=\"{STANDBY_FAILING}\"}} {}\n",
                u8::from(bucket_error.is_some())
            ),
        ),
    })
}

async fn proxy_to_owner(
    request: Request<Incoming>,
    client: Option<IpAddr>,
    route: watch::Receiver<ProxyRoute>,
    running: watch::Receiver<()>,
) -> Result<Response<Body>, Problem> {
    // The client is not authenticated yet, so the error must not reveal host names.
    let owner_unreachable = |_| {
        Problem::new(
            "busy",
            "this server is a standby and cannot reach the owner: see its /readyz for the cause",
        )
    };
    let (connection, _) = connect_to_owner(route, running.clone(), Port::Http, Upstream::accepted_connection)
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
    let is_read_only = request.method().is_safe() || matches!(request.uri().path(), "/v1/query" | MCP_PATH);
    let effect = if is_read_only { "" } else { ", so the change may or may not have been applied yet" };
    let owner_lost =
        |_| Problem::new("busy", format!("the connection to the owner was lost before it responded{effect}"));
    let response = connection.send(request).await.map_err(owner_lost)?;
    Ok(end_on_shutdown(response.map(Body::new), running))
}
