//! Authentication: maps a request's bearer token to the permissions that authorization then checks. A server without
//! tokens accepts only requests addressed to localhost. No I/O.

use std::sync::Arc;

use http_server::{header, is_loopback_host};
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, ORIGIN};

use crate::auth::permissions::Permissions;
use crate::auth::token::Tokens;
use crate::http::response::Problem;

/// Authenticates a request, and returns the client's permissions for authorization.
///
/// Also rejects requests that a foreign web page triggers in a browser, by cross-site request forgery or DNS rebinding.
/// Public paths (health probes and the static UI files) need no token.
pub(crate) fn authenticate(
    headers: &HeaderMap,
    tokens: Option<&Tokens>,
    is_public: bool,
) -> Result<Arc<Permissions>, Problem> {
    // Reject a repeated `Host`, `Origin` or `Authorization` header, because a proxy in front may have checked a
    // different occurrence than this server would use.
    if let Some(name) =
        [HOST, ORIGIN, AUTHORIZATION].iter().find(|name| headers.get_all(*name).iter().count() > 1)
    {
        return Err(Problem::invalid(format!("the header {name} is given twice")));
    }

    let host = header(headers, HOST).unwrap_or_default();
    // To detect a cross-origin request, prefer `Sec-Fetch-Site` to comparing `Origin` with `Host`: browsers send it
    // even without `Origin`, and it is unaffected by a proxy that rewrites `Host`.
    let is_cross_origin = match header(headers, "sec-fetch-site") {
        Some("same-origin") => false,
        Some("none") | None => {
            headers.contains_key(ORIGIN)
                && !is_allowed_origin(header(headers, ORIGIN).unwrap_or_default(), host)
        }
        // Cross-site navigation to a public path is allowed, so that links to the UI work. Its files contain no data.
        Some(_) => !(is_public && header(headers, "sec-fetch-mode") == Some("navigate")),
    };
    if is_cross_origin {
        return Err(Problem::new("other_origin", "cross-origin requests are not allowed"));
    }

    let Some(tokens) = tokens else {
        if !is_loopback_host(host) {
            let detail = "only requests to localhost, 127.0.0.1 and [::1] are accepted";
            return Err(Problem::new("other_host", detail));
        }
        return Ok(Permissions::all());
    };
    match tokens.authenticate(headers) {
        Some(permissions) => Ok(permissions),
        None if is_public => Ok(Arc::default()),
        None => Err(Problem::new("no_token", "send the token as `Authorization: Bearer TOKEN`")),
    }
}

/// Returns whether a web page from `origin` may send requests to `host`. Under DNS rebinding the two are equal, so that
/// attack is stopped by the token, or by the check of `Host` on a server without tokens.
fn is_allowed_origin(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, authority)| authority == host)
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderName;

    use super::*;

    fn code(headers: &[(HeaderName, &str)], token: Option<&str>, is_public: bool) -> &'static str {
        let headers = headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect();
        let token = token.map(|token| Tokens::parse(token).unwrap());
        authenticate(&headers, token.as_ref(), is_public).map_or_else(|problem| problem.code, |_| "permitted")
    }

    #[test]
    fn cross_origin_requests_are_rejected_by_host_or_origin() {
        let here = || (HOST, "localhost:9700");
        assert_eq!(code(&[here()], None, false), "permitted");
        assert_eq!(code(&[(HOST, "evil.example")], None, true), "other_host");
        assert_eq!(code(&[], None, false), "other_host");
        assert_eq!(code(&[here(), (ORIGIN, "http://localhost:9700")], None, false), "permitted");
        for origin in ["http://evil.example", "null", "http://localhost:80"] {
            assert_eq!(code(&[here(), (ORIGIN, origin)], None, false), "other_origin", "{origin}");
        }
    }

    #[test]
    fn a_browser_is_believed_where_its_request_comes_from() {
        let request = |site, mode, is_page| {
            let names = ["sec-fetch-site", "sec-fetch-mode"].map(HeaderName::from_static);
            code(
                &[(HOST, "localhost:9700"), (names[0].clone(), site), (names[1].clone(), mode)],
                None,
                is_page,
            )
        };
        for site in ["cross-site", "same-site"] {
            let codes = [
                request(site, "no-cors", false),
                request(site, "navigate", false),
                request(site, "navigate", true),
            ];
            assert_eq!(codes, ["other_origin", "other_origin", "permitted"], "{site}");
        }
        assert_eq!(
            [request("none", "navigate", false), request("same-origin", "cors", false)],
            ["permitted"; 2]
        );
    }

    #[test]
    fn the_token_is_needed_for_all_but_probes() {
        let host = || (HOST, "worker.example");
        let token = Some("secret-secret-secret");
        assert_eq!(code(&[host()], token, true), "permitted");
        assert_eq!(code(&[host()], token, false), "no_token");
        assert_eq!(
            code(&[host(), (AUTHORIZATION, "Bearer secret-secret-secret")], token, false),
            "permitted"
        );
        assert_eq!(
            code(&[host(), (AUTHORIZATION, "bearer  secret-secret-secret ")], token, false),
            "permitted"
        );
        for wrong in
            ["secret-secret-secret", "Basic secret-secret-secret", "Bearer secret-secret-secre", "Bearer"]
        {
            assert_eq!(code(&[host(), (AUTHORIZATION, wrong)], token, false), "no_token", "{wrong}");
        }
    }
}
