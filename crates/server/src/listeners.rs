//! The listening sockets, and the credentials for authentication and TLS. A port without authentication may only listen
//! on a loopback address.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener as Socket};
use std::path::Path;
use std::time::{Duration, SystemTime};

use api::reports::served_log::socket_address;
use budget::Budget;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::{display_name, read_secrets};
use cli::terminal::notes::Notes;
use http_server::{Server, Tls, rustls};
use listenfd::ListenFd;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;

use crate::auth::access_keys::{AccessKeys, FILE_BYTES_MAX};
use crate::auth::certificate;
use crate::auth::token::Tokens;
use crate::config::{AuthConfig, KafkaListener, ServerConfig};

const KAFKA_PORT: u16 = 9092;

/// How often the certificate's file is checked for a renewal.
pub(crate) const CERTIFICATE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The access keys, tokens and TLS certificate. A reload replaces them while the ports stay open.
#[derive(Debug)]
pub(crate) struct Credentials {
    /// Authentication on the S3 port. With `None`, any local process may read the buckets. A server that has only tokens
    /// gets an empty set, so that the port is no way around them.
    pub(crate) keys: Option<AccessKeys>,
    /// Authentication on the other ports.
    pub(crate) tokens: Option<Tokens>,
    /// The TLS configuration of all ports.
    pub(crate) tls: Option<Tls>,
    /// When the certificate expires.
    pub(crate) certificate_expiry: watch::Sender<Option<SystemTime>>,
    /// The certificate in use, in hexadecimal.
    pub(crate) certificate: watch::Sender<Option<String>>,
}

impl Credentials {
    pub(crate) fn read(auth: &AuthConfig) -> CommandResult<Credentials> {
        Ok(Credentials {
            keys: match &auth.keys {
                Some(file) => Some(AccessKeys::read(file)?),
                None => auth.tokens.is_some().then(AccessKeys::none),
            },
            tokens: auth.tokens.as_deref().map(read_tokens).transpose()?,
            ..Credentials::read_tls(auth)?
        })
    }

    fn read_tls(auth: &AuthConfig) -> CommandResult<Credentials> {
        let file = auth.tls_cert.as_deref();
        // This is read first. If the file changes in between, the next poll sees a difference, and loads it again.
        let certificate = watch::Sender::new(file.and_then(certificate::read_hex));
        Ok(Credentials {
            keys: None,
            tokens: None,
            tls: read_tls_config(auth)?.map(Tls::new),
            certificate_expiry: watch::Sender::new(file.and_then(certificate::read_expiry)),
            certificate,
        })
    }

    /// Loads the certificate and its key if the certificate's file has changed. A pair that does not match is ignored,
    /// because a renewal replaces the two files one after the other.
    pub(crate) fn load_renewed_certificate(&self, auth: &AuthConfig) {
        let Some(in_file) = auth.tls_cert.as_deref().and_then(certificate::read_hex) else { return };
        let is_current = self.certificate.borrow().as_ref() == Some(&in_file);
        if !is_current && let Ok(newer) = Credentials::read_tls(auth) {
            self.replace(newer);
        }
    }

    /// Swaps in the credentials that a reload has read.
    pub(crate) fn replace(&self, newer: Credentials) {
        if let Some((keys, newer)) = self.keys.as_ref().zip(newer.keys) {
            keys.replace(&newer);
        }
        if let Some((token, newer)) = self.tokens.as_ref().zip(newer.tokens) {
            token.replace(&newer);
        }
        self.certificate_expiry.send_replace(*newer.certificate_expiry.borrow());
        if let Some((tls, newer)) = self.tls.as_ref().zip(newer.tls) {
            tls.replace(&newer);
        }
        let certificate = newer.certificate.borrow().clone();
        self.certificate
            .send_if_modified(|current| std::mem::replace(current, certificate.clone()) != certificate);
    }

    /// Returns an HTTP server, which uses TLS if a certificate is configured.
    pub(crate) fn http_server(&self, budget: &Budget) -> Server {
        Server::new(self.tls.clone()).with_connections_max(budget.connections)
    }
}

fn read_tls_config(auth: &AuthConfig) -> CommandResult<Option<rustls::ServerConfig>> {
    let (Some(certificates), Some(key)) = (&auth.tls_cert, &auth.tls_key) else {
        return Ok(None);
    };
    let config = connections::server_config(certificates, key)
        .map_err(|error| CommandError::usage(error.to_string()))?;
    Ok(Some(config))
}

fn read_tokens(file: &Path) -> CommandResult<Tokens> {
    let text = String::from_utf8(read_secrets(file, FILE_BYTES_MAX)?).unwrap_or_default();
    Tokens::parse(&text).map_err(|reason| {
        CommandError::usage(format!("{} {reason}", display_name(file))).hint(
            "each line must be TOKEN, or TOKEN name=NAME and scopes; generate a token with `openssl rand \
             -hex 32`",
        )
    })
}

/// A value for each of the server's ports, such as its address. A port that is not open has `None`.
#[derive(Debug)]
pub(crate) struct PerPort<T> {
    pub(crate) s3: Option<T>,
    pub(crate) http: Option<T>,
    pub(crate) kafka: Option<T>,
    pub(crate) postgres: Option<T>,
}

/// The error text for a port that would be exposed to the network without authentication.
#[derive(Clone, Copy)]
struct Exposure {
    /// What an unauthenticated client could do.
    danger: &'static str,
    hint: &'static str,
}

/// The ports that the server has opened so far, each with its option.
type OwnPorts = BTreeMap<u16, &'static str>;

/// The listening sockets. A socket stays open until this struct and all listeners cloned from it are dropped.
#[derive(Debug)]
pub(crate) struct Sockets {
    s3: Option<Socket>,
    http: Option<Socket>,
    kafka: Option<Socket>,
    postgres: Option<Socket>,
    /// Whether systemd passed in a socket (socket activation).
    pub(crate) is_socket_activated: bool,
}

impl Sockets {
    pub(crate) fn open(
        config: &ServerConfig,
        credentials: &Credentials,
        notes: &Notes,
    ) -> CommandResult<Sockets> {
        let serves_s3 = !config.buckets.is_empty();
        let inherited = inherited_sockets(serves_s3)?;
        let is_inherited = inherited.s3.is_some() || inherited.http.is_some();

        let mut ports = OwnPorts::new();
        let s3 = (serves_s3 || inherited.s3.is_some()).then(|| {
            let exposure = Exposure {
                danger: "read the buckets with your credentials",
                hint: "listen on 127.0.0.1, or require authentication with --keys",
            };
            listen(config.s3, "--s3", inherited.s3, config.auth.keys.is_some(), exposure, &mut ports)
        });

        let http = config.http.map(|address| {
            let exposure = Exposure {
                danger: "use the HTTP API",
                hint: "listen on 127.0.0.1, or require authentication with --http-token FILE",
            };
            listen(address, "--http", inherited.http, credentials.tokens.is_some(), exposure, &mut ports)
        });

        let postgres = config.postgres.map(|address| {
            let exposure = Exposure {
                danger: "read all tables",
                hint: "listen on 127.0.0.1, or require authentication with --http-token FILE",
            };
            listen(
                address,
                "--postgres",
                inherited.postgres,
                credentials.tokens.is_some(),
                exposure,
                &mut ports,
            )
        });

        Ok(Sockets {
            s3: s3.transpose()?,
            http: http.transpose()?,
            kafka: listen_kafka(config, credentials, notes, &mut ports)?,
            postgres: postgres.transpose()?,
            is_socket_activated: is_inherited,
        })
    }

    /// Returns the address of the S3 port.
    pub(crate) fn s3_address(&self) -> Option<SocketAddr> {
        self.s3.as_ref()?.local_addr().ok()
    }

    /// Shuts the sockets down, so that the kernel rejects new connections before the process exits. Does nothing under
    /// socket activation, where new connections queue for the next process.
    pub(crate) fn stop_listening(&self) {
        if self.is_socket_activated {
            return;
        }
        for socket in [&self.s3, &self.http, &self.kafka, &self.postgres].into_iter().flatten() {
            let _ends_with_the_process = rustix::net::shutdown(socket, rustix::net::Shutdown::Read);
        }
    }

    pub(crate) fn addresses(&self) -> PerPort<SocketAddr> {
        let address = |socket: &Option<Socket>| socket.as_ref()?.local_addr().ok();
        PerPort {
            s3: address(&self.s3),
            http: address(&self.http),
            kafka: address(&self.kafka),
            postgres: address(&self.postgres),
        }
    }

    /// Clones the sockets as async listeners. Must be called within a tokio runtime.
    pub(crate) fn listeners(&self) -> CommandResult<PerPort<TcpListener>> {
        let listener = |socket: &Option<Socket>| socket.as_ref().map(async_listener).transpose();
        Ok(PerPort {
            s3: listener(&self.s3)?,
            http: listener(&self.http)?,
            kafka: listener(&self.kafka)?,
            postgres: listener(&self.postgres)?,
        })
    }
}

/// Opens the Kafka port. Failing to bind the default port is only a warning: the user did not request it, and a Kafka
/// broker or another server may be using it.
fn listen_kafka(
    config: &ServerConfig,
    credentials: &Credentials,
    notes: &Notes,
    ports: &mut OwnPorts,
) -> CommandResult<Option<Socket>> {
    let exposure = Exposure {
        danger: "read and write all streams",
        hint: "listen on 127.0.0.1, or require authentication with --http-token FILE",
    };
    let mut open = |address| listen(address, "--kafka", None, credentials.tokens.is_some(), exposure, ports);
    match config.kafka.listener {
        KafkaListener::At(address) => open(address).map(Some),
        KafkaListener::DefaultIfFree => match open(SocketAddr::from(([127, 0, 0, 1], KAFKA_PORT))) {
            Ok(socket) => Ok(Some(socket)),
            Err(error) => {
                notes.note(&format!(
                    "Kafka clients cannot connect until --kafka is set to a free address: {}",
                    error.message
                ));
                Ok(None)
            }
        },
        KafkaListener::Off => Ok(None),
    }
}

/// Returns the sockets passed by systemd (socket activation): the S3 port, the HTTP API port, and the `PostgreSQL`
/// port. A single socket is the S3 port if buckets are served, and the HTTP API port otherwise.
fn inherited_sockets(serves_s3: bool) -> CommandResult<PerPort<Socket>> {
    let mut inherited = ListenFd::from_env();
    let mut take = |index| {
        let taken = if index < inherited.len() { inherited.take_tcp_listener(index) } else { Ok(None) };
        taken.map_err(|error| CommandError::io("inheriting a socket from LISTEN_FDS", &error))
    };
    match take(1)? {
        None if !serves_s3 => Ok(PerPort { s3: None, http: take(0)?, kafka: None, postgres: None }),
        second => Ok(PerPort { s3: take(0)?, http: second, kafka: None, postgres: take(2)? }),
    }
}

/// Returns the socket inherited from systemd, or binds a new one. Systemd keeps its socket open across restarts, so no
/// connection is rejected. Without authentication, the address must be a loopback address.
fn listen(
    address: SocketAddr,
    option: &'static str,
    inherited: Option<Socket>,
    has_authentication: bool,
    exposure: Exposure,
    ports: &mut OwnPorts,
) -> CommandResult<Socket> {
    // A socket inherited from systemd may be bound to a different address than the command line names, so check its
    // actual address.
    let bound = match &inherited {
        Some(socket) => {
            socket.local_addr().map_err(|error| CommandError::io("reading the socket's address", &error))?
        }
        None => address,
    };
    if !has_authentication && !bound.ip().is_loopback() {
        let Exposure { danger, hint } = exposure;
        return Err(CommandError::usage(format!("anyone who can reach {bound} could {danger}")).hint(hint));
    }
    let socket = inherited.map_or_else(|| bind(address, option, ports), Ok)?;
    ports.insert(bound.port(), option);
    Ok(socket)
}

fn bind(address: SocketAddr, option: &str, ports: &OwnPorts) -> CommandResult<Socket> {
    Socket::bind(address).map_err(|error| {
        let failure = CommandError::io(format_args!("listening at {address}"), &error);
        if error.kind() == std::io::ErrorKind::AddrInUse {
            failure.hint(match ports.get(&address.port()) {
                Some(other) => {
                    format!("{other} also uses this port: choose another port with {option} or {other}")
                }
                None => format!(
                    "another program is using this port: stop it, or choose another port with {option}"
                ),
            })
        } else {
            failure
        }
    })
}

fn async_listener(socket: &Socket) -> CommandResult<TcpListener> {
    let failed = |error: std::io::Error| CommandError::io("listening", &error);
    socket.set_nonblocking(true).map_err(failed)?;
    TcpListener::from_std(socket.try_clone().map_err(failed)?).map_err(failed)
}

/// Opens the Unix socket through which this user's `loghold log append`, `trim` and `truncate` commands reach the log.
/// Without the socket, they cannot write while the server has the log open. Must be called within a tokio runtime.
pub(crate) fn listen_log_socket(log_dir: &Path, notes: &Notes) -> Option<UnixListener> {
    let listener = socket_address(log_dir).and_then(|address| {
        if let Some(path) = address.as_pathname()
            && std::os::unix::net::UnixStream::connect(path)
                .is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
        {
            // An earlier server has left this socket.
            rustix::fs::unlink(path)?;
        }
        let listener = std::os::unix::net::UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    });
    match listener {
        Ok(listener) => Some(listener),
        Err(error) => {
            notes.note(&format!("`loghold log append` cannot write while this process runs: {error}"));
            None
        }
    }
}
