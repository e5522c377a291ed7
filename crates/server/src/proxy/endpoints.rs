//! Builds the `Endpoints` that this server advertises in its ownership claim in the store, so that other servers can
//! proxy requests to it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use streams::{Ack, Endpoints};
use url::Url;

use crate::auth::certificate;
use crate::config::ServerConfig;
use crate::config::location::hostname;
use crate::listeners::Sockets;

/// An address reserved for documentation (RFC 5737), used to look up the default route. No packet is sent to it.
const EXTERNAL_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Returns the endpoints that other servers use to reach this one.
pub(crate) fn advertised_endpoints(config: &ServerConfig, sockets: &Sockets) -> Endpoints {
    build_endpoints(config, sockets, |address| match &config.advertised_host {
        Some(host) => format!("{host}:{}", address.port()),
        None if address.ip().is_unspecified() => match outbound_ip(config) {
            Some(ip) => SocketAddr::new(ip, address.port()).to_string(),
            None => format!("{}:{}", hostname(), address.port()),
        },
        None => address.to_string(),
    })
}

/// Returns the endpoints at which this server reaches itself. Wildcard addresses become loopback addresses.
pub(crate) fn loopback_endpoints(config: &ServerConfig, sockets: &Sockets) -> Endpoints {
    build_endpoints(config, sockets, |address| match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => {
            SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())).to_string()
        }
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
            SocketAddr::from((Ipv6Addr::LOCALHOST, address.port())).to_string()
        }
        _ => address.to_string(),
    })
}

fn build_endpoints(
    config: &ServerConfig,
    sockets: &Sockets,
    format_address: impl Fn(SocketAddr) -> String,
) -> Endpoints {
    let addresses = sockets.addresses();
    let defaults = &config.stream_defaults;
    let acks_from_bucket = config.ack == Ack::Bucket;
    let mut options = vec![format!("--ack {}", if acks_from_bucket { "bucket" } else { "disk" })];
    options.extend(defaults.retention.iter().map(|rule| format!("--expire {rule}")));
    options.extend(defaults.log_retention.iter().map(|rule| format!("--keep {rule}")));
    options.sort_unstable();
    let certificate =
        config.auth.tls_cert.as_deref().map(|file| certificate::read_hex(file).unwrap_or_default());
    Endpoints {
        http: addresses.http.map(&format_address),
        engines: addresses.s3.map(&format_address),
        kafka: addresses.kafka.map(&format_address),
        postgres: addresses.postgres.map(&format_address),
        certificate,
        has_tokens: config.auth.tokens.is_some(),
        has_keys: config.auth.keys.is_some(),
        options,
    }
}

/// Returns the local IP address of the route to the object store, or else of the default route. Does no DNS lookup,
/// because that can hang.
fn outbound_ip(config: &ServerConfig) -> Option<IpAddr> {
    let from_environment = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]
        .into_iter()
        .find_map(|name| Url::parse(&std::env::var(name).ok()?).ok());
    let store = config
        .bucket_endpoint
        .clone()
        .or(from_environment)
        .and_then(|url| url.host_str()?.trim_matches(['[', ']']).parse().ok());
    let source_ip_for = |destination: IpAddr| {
        let any: IpAddr =
            if destination.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((destination, 9)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    let to_store = store.and_then(source_ip_for);
    to_store.filter(|local| !local.is_loopback()).or_else(|| source_ip_for(EXTERNAL_ADDRESS)).or(to_store)
}
