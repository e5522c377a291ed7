//! Header access, and the `Host` check against DNS rebinding. A web page can point its own host name at this machine,
//! and would then read data with the permissions of the local user.

use std::net::Ipv4Addr;

use hyper::header::{AsHeaderName, HeaderMap};

/// Returns the value of a header, or `None` if it is missing or not visible ASCII.
pub fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Returns a host without its port.
pub fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Returns whether a host, with or without a port, is `localhost` or a loopback address.
pub fn is_loopback_host(host: &str) -> bool {
    let name = without_port(host);
    let is_loopback = name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback());
    is_loopback || name == "[::1]" || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_this_machine_are_its_own() {
        for host in ["localhost", "LocalHost:9000", "127.0.0.1", "127.8.0.1:80", "[::1]", "[::1]:9000"] {
            assert!(is_loopback_host(host), "{host}");
        }
        for host in ["", "evil.example", "localhost.evil.example:80", "192.0.2.1", "[::2]:1", "::1x"] {
            assert!(!is_loopback_host(host), "{host}");
        }
    }
}
