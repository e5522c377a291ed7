//! Checks which clients may send requests: those with the token, or, if there is none, programs on this
//! machine. Pure.

use std::sync::Arc;

use http_server::{header, is_this_machine};
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, ORIGIN};

use crate::server::http::reply::Problem;
use crate::server::rights::Rights;
use crate::server::token::Tokens;

/// Checks that a request comes from a permitted client, and not from a foreign web page. Such a page can let
/// its own host name point to this machine, or have its reader's browser send requests. Probes need no token.
/// Returns what the client may do.
pub(super) fn expect_permitted(
    headers: &HeaderMap,
    tokens: Option<&Tokens>,
    is_probe: bool,
) -> Result<Arc<Rights>, Problem> {
    // A proxy may have judged the request by the other one of two values.
    if let Some(name) =
        [HOST, ORIGIN, AUTHORIZATION].iter().find(|name| headers.get_all(*name).iter().count() > 1)
    {
        return Err(Problem::invalid(format!("the header {name} is given twice")));
    }
    let host = header(headers, HOST).unwrap_or_default();
    let origin = header(headers, ORIGIN).and_then(|origin| origin.split_once("://"));
    // A browser says where a request comes from, also without `Origin`, and whatever a proxy does to `Host`.
    let is_foreign = match header(headers, "sec-fetch-site") {
        Some("same-origin") => false,
        Some("none") | None => {
            headers.contains_key(ORIGIN) && origin.is_none_or(|(_, origin)| origin != host)
        }
        // A link may lead to the page, whose files have no data.
        Some(_) => !(is_probe && header(headers, "sec-fetch-mode") == Some("navigate")),
    };
    if is_foreign {
        return Err(Problem::new("other_origin", "pages of other addresses may not ask here"));
    }
    match tokens.map(|tokens| tokens.rights(headers)) {
        Some(Some(rights)) => Ok(rights),
        Some(None) if is_probe => Ok(Arc::default()),
        Some(None) => Err(Problem::new("no_token", "send the token, as `Authorization: Bearer TOKEN`")),
        None if !is_this_machine(host) => {
            let detail = "only requests to localhost, 127.0.0.1 and [::1] are answered";
            Err(Problem::new("other_host", detail))
        }
        None => Ok(Rights::all()),
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderName;

    use super::*;

    fn code(headers: &[(HeaderName, &str)], token: Option<&str>, is_probe: bool) -> &'static str {
        let headers = headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect();
        let token = token.map(|token| Tokens::parse(token).unwrap());
        expect_permitted(&headers, token.as_ref(), is_probe)
            .map_or_else(|problem| problem.code, |_| "permitted")
    }

    #[test]
    fn pages_of_others_are_refused_by_either_header() {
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
        let asked = |site, mode, is_page| {
            let names = ["sec-fetch-site", "sec-fetch-mode"].map(HeaderName::from_static);
            code(
                &[(HOST, "localhost:9700"), (names[0].clone(), site), (names[1].clone(), mode)],
                None,
                is_page,
            )
        };
        for site in ["cross-site", "same-site"] {
            let codes = [
                asked(site, "no-cors", false),
                asked(site, "navigate", false),
                asked(site, "navigate", true),
            ];
            assert_eq!(codes, ["other_origin", "other_origin", "permitted"], "{site}");
        }
        assert_eq!([asked("none", "navigate", false), asked("same-origin", "cors", false)], ["permitted"; 2]);
    }

    #[test]
    fn the_token_is_needed_for_all_but_probes() {
        let (host, token) = (|| (HOST, "worker.example"), Some("secret-secret-secret"));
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
