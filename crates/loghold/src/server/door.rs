//! Says how other daemons reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use streams::{Ack, Door};
use url::Url;

use crate::server::access::Sockets;
use crate::server::chosen::Chosen;
use crate::server::named::machine;

/// An address of the documentation, which stands for the world outside. No packet is sent to it.
const OUTSIDE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Returns the door for the claim of a daemon.
pub(super) fn door_of(chosen: &Chosen, sockets: &Sockets) -> Door {
    door_with(chosen, sockets, |address| match &chosen.arguments.advertise {
        Some(host) => format!("{host}:{}", address.port()),
        None if address.ip().is_unspecified() => own_address(chosen).map_or_else(
            || format!("{}:{}", machine(), address.port()),
            |ip| SocketAddr::new(ip, address.port()).to_string(),
        ),
        None => address.to_string(),
    })
}

/// Returns the door at which a daemon reaches itself.
pub(super) fn own_door_of(chosen: &Chosen, sockets: &Sockets) -> Door {
    door_with(chosen, sockets, |address| match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => {
            SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())).to_string()
        }
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
            SocketAddr::from((Ipv6Addr::LOCALHOST, address.port())).to_string()
        }
        _ => address.to_string(),
    })
}

fn door_with(chosen: &Chosen, sockets: &Sockets, shown: impl Fn(SocketAddr) -> String) -> Door {
    let (arguments, [engines, http, kafka]) =
        (&chosen.arguments, sockets.addresses().map(|address| address.map(&shown)));
    let (rules, is_held) = (arguments.rules(&chosen.settings.given), arguments.ack == Some(Ack::Bucket));
    let mut options = vec![format!("--ack {}", if is_held { "bucket" } else { "disk" })];
    options.extend(rules.expire.iter().map(|rule| format!("--expire {rule}")));
    options.extend(rules.keep.iter().map(|rule| format!("--keep {rule}")));
    options.sort_unstable();
    let certificates = arguments.tls_cert.as_deref().map(connections::read_certificates);
    let certificate =
        certificates.map(|read| read.iter().flatten().next().map(hex::encode).unwrap_or_default());
    let (has_tokens, has_keys) = (arguments.http_token.is_some(), arguments.keys.is_some());
    Door { http, engines, kafka, certificate, has_tokens, has_keys, options }
}

/// Returns the address from which this machine reaches the store, or else the world. No name is looked up, because that may hang.
fn own_address(chosen: &Chosen) -> Option<IpAddr> {
    let named = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]
        .into_iter()
        .find_map(|name| Url::parse(&std::env::var(name).ok()?).ok());
    let store = chosen
        .arguments
        .source
        .clone()
        .or(named)
        .and_then(|url| url.host_str()?.trim_matches(['[', ']']).parse().ok());
    let towards = |far: IpAddr| {
        let any: IpAddr =
            if far.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect((far, 9)).and_then(|()| socket.local_addr()).ok().map(|own| own.ip())
    };
    let to_store = store.and_then(towards);
    to_store.filter(|own| !own.is_loopback()).or_else(|| towards(OUTSIDE)).or(to_store)
}
