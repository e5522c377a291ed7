//! Access to the addresses: local programs only, or any program with a key.

use std::net::{SocketAddr, TcpListener as Socket};
use std::path::Path;
use std::time::SystemTime;

use budget::Budget;
use http_server::rustls::ServerConfig;
use http_server::{Server, Tls};
use listenfd::ListenFd;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;

use crate::args::serve::{KafkaAddress, ServeArguments};
use crate::process::exit::{Failure, Outcome};
use crate::process::input::{read_secrets, shown};
use crate::reports::served_log::address_of;
use crate::server::certificate;
use crate::server::keys::{EngineKeys, FILE_BYTES_MAX};
use crate::server::token::Tokens;
use crate::terminal::notes::Notes;

const KAFKA_PORT: u16 = 9092;

/// The contents of the files with keys, token and certificate. They can be read again while the addresses are
/// served.
#[derive(Debug)]
pub(super) struct Credentials {
    /// For the buckets. Without keys, any program on this machine may read them.
    pub(super) keys: Option<EngineKeys>,
    /// For the operators' address, and for Kafka's clients.
    pub(super) token: Option<Tokens>,
    /// For all addresses.
    pub(super) tls: Option<Tls>,
    /// When the certificate ends.
    pub(super) certificate_ends: watch::Sender<Option<SystemTime>>,
}

impl Credentials {
    pub(super) fn read(arguments: &ServeArguments) -> Outcome<Credentials> {
        Ok(Credentials {
            keys: arguments.keys.as_deref().map(EngineKeys::read).transpose()?,
            token: arguments.http_token.as_deref().map(read_token).transpose()?,
            tls: tls_of(arguments)?.map(Tls::new),
            certificate_ends: watch::Sender::new(arguments.tls_cert.as_deref().and_then(certificate::end_of)),
        })
    }

    /// Takes the contents of newer files.
    pub(super) fn replace(&self, newer: Credentials) {
        if let Some((keys, newer)) = self.keys.as_ref().zip(newer.keys) {
            keys.replace(&newer);
        }
        if let Some((token, newer)) = self.token.as_ref().zip(newer.token) {
            token.replace(&newer);
        }
        self.certificate_ends.send_replace(*newer.certificate_ends.borrow());
        if let Some((tls, newer)) = self.tls.as_ref().zip(newer.tls) {
            tls.replace(&newer);
        }
    }

    /// Returns a server that uses TLS if there is a certificate.
    pub(super) fn server(&self, budget: &Budget) -> Server {
        Server::new(self.tls.clone()).with_connections_max(budget.connections)
    }
}

fn tls_of(arguments: &ServeArguments) -> Outcome<Option<ServerConfig>> {
    let files = arguments.tls_cert.as_ref().zip(arguments.tls_key.as_ref());
    let config = files.map(|(certificates, key)| connections::server_config(certificates, key)).transpose();
    config.map_err(|error| Failure::usage(error.to_string()))
}

fn read_token(file: &Path) -> Outcome<Tokens> {
    let text = String::from_utf8(read_secrets(file, FILE_BYTES_MAX)?).unwrap_or_default();
    Tokens::parse(&text).map_err(|what| {
        Failure::usage(format!("{} {what}", shown(file)))
            .hint("a line is TOKEN, or TOKEN name=NAME and scopes; `openssl rand -hex 32` makes a token")
    })
}

/// The sockets. Each stays open for as long as this or one of its listeners does.
#[derive(Debug)]
pub(super) struct Sockets {
    engines: Option<Socket>,
    operators: Option<Socket>,
    kafka: Option<Socket>,
    /// Whether systemd has passed one of them.
    pub(super) is_handed: bool,
}

impl Sockets {
    pub(super) fn open(
        arguments: &ServeArguments,
        credentials: &Credentials,
        notes: &Notes,
    ) -> Outcome<Sockets> {
        let serves_engines = !arguments.bucket.is_empty();
        let [for_engines, for_operators] = handed(serves_engines)?;
        let is_handed = for_engines.is_some() || for_operators.is_some();
        let engines = (serves_engines || for_engines.is_some()).then(|| {
            let hint = "use an address at 127.0.0.1, or limit access with --keys";
            let danger = ("read the buckets with your credentials", hint);
            listen((arguments.s3, "--s3"), for_engines, credentials.keys.is_some(), danger)
        });
        let operators = arguments.http.map(|address| {
            let hint = "let it listen at 127.0.0.1, or name a file with a token with --http-token";
            let danger = ("see what is here", hint);
            listen((address, "--http"), for_operators, credentials.token.is_some(), danger)
        });
        let (engines, operators) = (engines.transpose()?, operators.transpose()?);
        Ok(Sockets { engines, operators, kafka: listen_to_kafka(arguments, credentials, notes)?, is_handed })
    }

    /// Returns the address for engines.
    pub(super) fn of_engines(&self) -> Option<SocketAddr> {
        self.engines.as_ref()?.local_addr().ok()
    }

    /// Lets the system refuse new connections at once, although this is not dropped yet. Systemd's sockets keep theirs.
    pub(super) fn refuse(&self) {
        for socket in
            [&self.engines, &self.operators, &self.kafka].into_iter().flatten().filter(|_| !self.is_handed)
        {
            let _ends_with_the_process = rustix::net::shutdown(socket, rustix::net::Shutdown::Read);
        }
    }

    /// Returns the addresses for engines, for operators and for Kafka's clients.
    pub(super) fn addresses(&self) -> [Option<SocketAddr>; 3] {
        [&self.engines, &self.operators, &self.kafka].map(|socket| socket.as_ref()?.local_addr().ok())
    }

    /// Returns the listeners for engines, for operators and for Kafka's clients. Needs a tokio runtime around it.
    pub(super) fn listeners(&self) -> Outcome<[Option<TcpListener>; 3]> {
        let [engines, operators, kafka] = [&self.engines, &self.operators, &self.kafka]
            .map(|socket| socket.as_ref().map(listener_of).transpose());
        Ok([engines?, operators?, kafka?])
    }
}

/// Nobody has asked for the default port, so the daemon runs without it if Kafka itself or another daemon has it.
fn listen_to_kafka(
    arguments: &ServeArguments,
    credentials: &Credentials,
    notes: &Notes,
) -> Outcome<Option<Socket>> {
    let danger = (
        "read and write all streams",
        "let it listen at 127.0.0.1, or name a file with a token with --http-token",
    );
    let open = |address| listen((address, "--kafka"), None, credentials.token.is_some(), danger);
    match arguments.kafka {
        Some(KafkaAddress::At(address)) => open(address).map(Some),
        None if arguments.dir.is_some() => {
            let say = |failure: &Failure| {
                notes.say(&format!(
                    "Kafka's clients cannot connect, until --kafka names a free address: {}",
                    failure.message
                ));
            };
            Ok(open(SocketAddr::from(([127, 0, 0, 1], KAFKA_PORT))).inspect_err(say).ok())
        }
        Some(KafkaAddress::Off) | None => Ok(None),
    }
}

/// Returns the sockets that systemd passed: the first for engines, the second for operators. A single socket
/// is for engines if there are buckets, and for operators otherwise.
fn handed(serves_engines: bool) -> Outcome<[Option<Socket>; 2]> {
    let mut all = ListenFd::from_env();
    let mut take = |place| {
        let taken = if place < all.len() { all.take_tcp_listener(place) } else { Ok(None) };
        taken.map_err(|error| Failure::io("taking over a socket of LISTEN_FDS", &error))
    };
    match take(1)? {
        None if !serves_engines => Ok([None, take(0)?]),
        second => Ok([take(0)?, second]),
    }
}

/// Returns the socket from systemd, if there is one, and otherwise a new one. Systemd keeps its socket open
/// while this program is replaced, so no connection is refused. Without a secret, only programs on this
/// machine may reach the socket.
fn listen(
    (address, option): (SocketAddr, &str),
    handed: Option<Socket>,
    has_secret: bool,
    (danger, hint): (&str, &str),
) -> Outcome<Socket> {
    // The socket from systemd may have any address.
    let held = handed.as_ref().map_or(Ok(address), Socket::local_addr);
    let held = held.map_err(|error| Failure::io("looking at the socket", &error))?;
    if !has_secret && !held.ip().is_loopback() {
        return Err(Failure::usage(format!("whoever reaches {held} would {danger}")).hint(hint));
    }
    handed.map_or_else(|| bind(address, option), Ok)
}

fn bind(address: SocketAddr, option: &str) -> Outcome<Socket> {
    Socket::bind(address).map_err(|error| {
        let failure = Failure::io(format_args!("listening at {address}"), &error);
        if error.kind() == std::io::ErrorKind::AddrInUse {
            failure.hint(format!("another program has this port: end it, or give another one with {option}"))
        } else {
            failure
        }
    })
}

fn listener_of(socket: &Socket) -> Outcome<TcpListener> {
    let listener = socket.set_nonblocking(true).and_then(|()| TcpListener::from_std(socket.try_clone()?));
    listener.map_err(|error| Failure::io("listening", &error))
}

/// Opens the socket at which `loghold log append`, `trim` and `truncate` reach a log from any shell of this
/// user. Without it, they can write to the log only while this process does not. Needs a tokio runtime around
/// it.
pub(super) fn listen_to_shells(log_dir: &Path, notes: &Notes) -> Option<UnixListener> {
    let listener = address_of(log_dir).and_then(|address| {
        let listener = std::os::unix::net::UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    });
    let say = |error: &std::io::Error| {
        notes.say(&format!("`loghold log append` cannot write while this process runs: {error}"));
    };
    listener.inspect_err(say).ok()
}
