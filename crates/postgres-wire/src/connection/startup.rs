//! The start of a connection: encryption, the startup message and authentication.

use bytes::Buf;
use pgwire::messages::response::{GssEncResponse, SslResponse};
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, SecretKey, Startup,
};
use query_wire::QueryError;

use super::{Connection, Phase, Tls};
use crate::error::{FEATURE_NOT_SUPPORTED, PROTOCOL_VIOLATION, SYNTAX_ERROR, SqlError};
use crate::frontend::{HEADER_BYTES, Header, STARTUP_BYTES_MAX, decode_password, read_length};
use crate::request::{CancelKey, Request};
use crate::session::Session;

/// These take the place of the protocol version.
const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;

/// The size of a startup packet's length and version.
const STARTUP_HEADER_BYTES: usize = 8;

/// The first four bytes of HTTP requests. None is a valid length of a startup packet.
const HTTP_STARTS: [&[u8]; 7] = [b"GET ", b"POST", b"PUT ", b"HEAD", b"DELE", b"PATC", b"OPTI"];

const HTTP_RESPONSE: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
                             this is the PostgreSQL port: send HTTP requests to the port of --http\n";

const INVALID_AUTHORIZATION: &str = "28000";

impl Connection {
    /// Responds to [`Request::Authenticate`]. An error closes the connection.
    pub fn authenticate(&mut self, verdict: Result<(), QueryError>) {
        let Phase::Authenticating(settings) = &mut self.phase else { return };
        let settings = std::mem::take(settings);
        if let Err(error) = verdict.map_err(SqlError::from).and_then(|()| self.admit(&settings)) {
            self.close_with(&error);
        }
    }

    fn admit(&mut self, settings: &[(String, String)]) -> Result<(), SqlError> {
        self.output.send(&Authentication::Ok);
        for (name, value) in settings {
            self.session.initialize(name, value, &mut self.output)?;
        }
        self.session.report_settings(&mut self.output);
        let CancelKey { process_id, secret } = self.options.key;
        self.output.send(&BackendKeyData::new(process_id, SecretKey::I32(secret)));
        self.phase = Phase::Ready;
        self.sync();
        Ok(())
    }

    pub(super) fn read_startup(&mut self) -> Result<Option<Request>, SqlError> {
        let Some(message_bytes) = read_length(self.input.bytes()) else {
            return Ok(Some(Request::Read { message_bytes: 0 }));
        };
        if HTTP_STARTS.iter().any(|start| self.input.bytes().starts_with(start)) {
            self.output.forward(HTTP_RESPONSE.as_bytes());
            self.close();
            return Ok(None);
        }
        if !(STARTUP_HEADER_BYTES..=STARTUP_BYTES_MAX).contains(&message_bytes) {
            return Err(SqlError::new(PROTOCOL_VIOLATION, "invalid length of startup packet"));
        }
        let Some(mut packet) = self.input.take(message_bytes) else {
            return Ok(Some(Request::Read { message_bytes }));
        };
        packet.advance(4);
        match packet.get_u32() {
            CANCEL_REQUEST => {
                if packet.len() == 8 {
                    let key = CancelKey { process_id: packet.get_i32(), secret: packet.get_i32() };
                    self.requests.push_back(Request::Cancel(key));
                }
                self.close();
            }
            code @ (SSL_REQUEST | GSS_REQUEST) if packet.is_empty() => self.negotiate_encryption(code)?,
            version => self.start_login(version, &packet)?,
        }
        Ok(None)
    }

    fn negotiate_encryption(&mut self, code: u32) -> Result<(), SqlError> {
        match &mut self.phase {
            Phase::Startup(codes) if !codes.contains(&code) && self.options.tls != Tls::Established => {
                codes.push(code);
            }
            _ => return Err(SqlError::new(PROTOCOL_VIOLATION, "encryption was already negotiated")),
        }
        if code == GSS_REQUEST {
            self.output.send(&GssEncResponse::Refuse);
        } else if self.options.tls == Tls::Unavailable {
            self.output.send(&SslResponse::Refuse);
        } else if self.input.bytes().is_empty() {
            self.output.send(&SslResponse::Accept);
            self.phase = Phase::Handshake;
        } else {
            // Anyone on the network could have added these bytes, and they would later pass for encrypted ones.
            return Err(SqlError::new(PROTOCOL_VIOLATION, "received unencrypted data after SSL request"));
        }
        self.output.flush();
        Ok(())
    }

    pub(super) fn accept_tls(&mut self) -> Request {
        if !self.input.bytes().is_empty() {
            self.close();
            return Request::Close;
        }
        self.options.tls = Tls::Established;
        self.phase = Phase::Startup(Vec::new());
        Request::AcceptTls
    }

    fn start_login(&mut self, version: u32, body: &[u8]) -> Result<(), SqlError> {
        let major = version >> 16;
        let minor = version & 0xffff;
        if major != 3 {
            let message = format!("unsupported frontend protocol {major}.{minor}: server supports 3.0");
            return Err(SqlError::new(FEATURE_NOT_SUPPORTED, message));
        }
        if self.options.tls == Tls::Required {
            return Err(SqlError::new(INVALID_AUTHORIZATION, "this server accepts only TLS connections")
                .hint("connect with sslmode=require or sslmode=verify-full"));
        }
        let login = Login::decode(body)?;
        if minor > 0 || !login.protocol_options.is_empty() {
            let version = Startup::PROTOCOL_VERSION_3_0;
            self.output.send(&NegotiateProtocolVersion::new(version, login.protocol_options));
        }
        self.session =
            Session::new(login.user, if login.database.is_empty() { login.user } else { login.database });
        if self.options.needs_password {
            self.output.send(&Authentication::CleartextPassword);
            self.phase = Phase::Password(login.settings);
        } else {
            self.requests.push_back(Request::Authenticate { password: None });
            self.phase = Phase::Authenticating(login.settings);
        }
        Ok(())
    }

    pub(super) fn read_password(&mut self) -> Result<Option<Request>, SqlError> {
        let Some(Header { tag, message_bytes }) = Header::read(self.input.bytes()) else {
            return Ok(Some(Request::Read { message_bytes: 0 }));
        };
        if tag != b'p' || !(HEADER_BYTES..=STARTUP_BYTES_MAX).contains(&message_bytes) {
            let message = format!("expected a password message of at most {STARTUP_BYTES_MAX} bytes");
            return Err(SqlError::new(PROTOCOL_VIOLATION, message));
        }
        let Some(message) = self.input.take(message_bytes) else {
            return Ok(Some(Request::Read { message_bytes }));
        };
        self.requests.push_back(Request::Authenticate { password: Some(decode_password(&message)?) });
        if let Phase::Password(settings) = &mut self.phase {
            self.phase = Phase::Authenticating(std::mem::take(settings));
        }
        Ok(None)
    }
}

/// The parameters of a startup message.
#[derive(Default)]
struct Login<'a> {
    user: &'a str,
    database: &'a str,
    /// In the order in which they apply.
    settings: Vec<(String, String)>,
    /// The requested protocol extensions. None is supported.
    protocol_options: Vec<String>,
}

impl<'a> Login<'a> {
    fn decode(body: &'a [u8]) -> Result<Login<'a>, SqlError> {
        let invalid_layout = || SqlError::new(PROTOCOL_VIOLATION, "invalid startup packet layout");
        let mut rest = std::str::from_utf8(body).map_err(|_| SqlError::invalid_utf8())?;
        let mut login = Login::default();
        let mut options = "";
        while rest != "\0" {
            let (name, after_name) = rest.split_once('\0').ok_or_else(invalid_layout)?;
            let (value, after_value) = after_name.split_once('\0').ok_or_else(invalid_layout)?;
            rest = after_value;
            match name {
                "" => return Err(invalid_layout()),
                "user" => login.user = value,
                "database" => login.database = value,
                "options" => options = value,
                "replication" if matches!(value, "false" | "off" | "no" | "0") => {}
                "replication" => {
                    return Err(SqlError::new(FEATURE_NOT_SUPPORTED, "replication is not supported"));
                }
                _ if name.starts_with("_pq_.") => login.protocol_options.push(name.to_owned()),
                _ => login.settings.push((name.to_owned(), value.to_owned())),
            }
        }
        if login.user.is_empty() {
            return Err(SqlError::new(INVALID_AUTHORIZATION, "no user name specified in startup packet")
                .hint("any user name is accepted"));
        }
        login.settings.splice(..0, parse_options(options)?);
        Ok(login)
    }
}

/// Parses command-line arguments of the forms `-c name=value` and `--name=value`.
fn parse_options(options: &str) -> Result<Vec<(String, String)>, SqlError> {
    let mut settings = Vec::new();
    let mut arguments = split_arguments(options).into_iter();
    while let Some(argument) = arguments.next() {
        let assignment = if argument == "-c" {
            arguments.next()
        } else {
            argument.strip_prefix("-c").or_else(|| argument.strip_prefix("--")).map(str::to_owned)
        };
        let Some((name, value)) = assignment.as_deref().and_then(|text| text.split_once('=')) else {
            let message = format!("invalid command-line argument for server process: {argument}");
            return Err(SqlError::new(SYNTAX_ERROR, message).hint("write each option as -c name=value"));
        };
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

/// Splits at whitespace. A backslash escapes the next character.
fn split_arguments(options: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    let mut argument = String::new();
    let mut characters = options.chars();
    while let Some(character) = characters.next() {
        if character.is_ascii_whitespace() {
            arguments.push(std::mem::take(&mut argument));
        } else if character == '\\' {
            argument.extend(characters.next());
        } else {
            argument.push(character);
        }
    }
    arguments.push(argument);
    arguments.retain(|argument| !argument.is_empty());
    arguments
}
