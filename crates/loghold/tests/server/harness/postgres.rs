//! A minimal client of the `PostgreSQL` port. All values are text.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use bytes::Buf;

use super::{TIMEOUT, TestServer};

const PROTOCOL_VERSION: u32 = 3 << 16;
const CANCEL_REQUEST: u32 = 80_877_102;

#[derive(Debug)]
pub(crate) struct PostgresClient {
    socket: BufReader<TcpStream>,
    cancel_key: Vec<u8>,
}

/// The messages up to the next `ReadyForQuery`, or up to the end of the connection.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// The name and type OID of each column in the last `RowDescription`.
    pub(crate) columns: Vec<(String, u32)>,
    /// The rows that follow it. A null is `NULL`.
    pub(crate) rows: Vec<Vec<String>>,
    /// `SQLSTATE MESSAGE; hint: HINT`.
    pub(crate) error: Option<String>,
    pub(crate) is_suspended: bool,
    pub(crate) is_closed: bool,
}

impl TestServer {
    /// Logs in. The server must run with `--postgres 0`.
    #[track_caller]
    pub(crate) fn postgres(&self, token: &str) -> PostgresClient {
        self.try_postgres(token).unwrap()
    }

    pub(crate) fn try_postgres(&self, token: &str) -> Result<PostgresClient, String> {
        let socket = TcpStream::connect(self.postgres_address()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_nodelay(true).unwrap();
        let mut client = PostgresClient { socket: BufReader::new(socket), cancel_key: Vec::new() };
        client.write(b"", &[&PROTOCOL_VERSION.to_be_bytes(), b"user\0anyone\0database\0loghold\0\0"]);
        let (tag, body) = client.read_message().ok_or("the server has closed the connection")?;
        if tag == b'E' {
            return Err(format_error(&body));
        }
        if body == 3_u32.to_be_bytes() {
            client.write(b"p", &[token.as_bytes(), b"\0"]);
        }
        client.response().error.map_or(Ok(client), Err)
    }

    pub(crate) fn postgres_address(&self) -> &str {
        &self.postgres_address
    }

    /// Sends a cancellation request, and waits until the server has handled it.
    pub(crate) fn cancel_postgres(&self, key: &[u8]) {
        let mut socket = TcpStream::connect(self.postgres_address()).unwrap();
        socket.write_all(&[&16_u32.to_be_bytes(), &CANCEL_REQUEST.to_be_bytes(), key].concat()).unwrap();
        assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    }
}

impl PostgresClient {
    /// Returns the process id and the secret.
    pub(crate) fn cancel_key(&self) -> Vec<u8> {
        self.cancel_key.clone()
    }

    /// Sends a simple query.
    pub(crate) fn begin(&mut self, sql: &str) {
        self.write(b"Q", &[sql.as_bytes(), b"\0"]);
    }

    pub(crate) fn query(&mut self, sql: &str) -> Response {
        self.begin(sql);
        self.response()
    }

    #[track_caller]
    pub(crate) fn rows(&mut self, sql: &str) -> Vec<Vec<String>> {
        self.query(sql).expect_rows()
    }

    #[track_caller]
    pub(crate) fn error(&mut self, sql: &str) -> String {
        self.query(sql).error.expect("an error")
    }

    /// Sends bytes that need not be whole messages.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.socket.get_mut().write_all(bytes).unwrap();
    }

    /// Sends `Parse`, whose response is part of the next one.
    pub(crate) fn parse(&mut self, statement: &str, sql: &str) {
        self.write(b"P", &[statement.as_bytes(), b"\0", sql.as_bytes(), b"\0", &[0; 2]]);
    }

    /// Sends `Bind` without parameters, whose response is part of the next one.
    pub(crate) fn bind(&mut self, portal: &str, statement: &str) {
        self.write(b"B", &[portal.as_bytes(), b"\0", statement.as_bytes(), b"\0", &[0; 6]]);
    }

    /// Executes a portal. With `rows_max` 0, returns all its remaining rows.
    pub(crate) fn fetch(&mut self, portal: &str, rows_max: u32) -> Response {
        self.write(b"E", &[portal.as_bytes(), b"\0", &rows_max.to_be_bytes()]);
        self.sync()
    }

    pub(crate) fn sync(&mut self) -> Response {
        self.write(b"S", &[]);
        self.response()
    }

    pub(crate) fn response(&mut self) -> Response {
        let mut response = Response::default();
        while let Some((tag, body)) = self.read_message() {
            match tag {
                b'Z' => return response,
                b'K' => self.cancel_key = body,
                b'T' => {
                    response.columns = parse_columns(&body);
                    response.rows = Vec::new();
                }
                b'D' => response.rows.push(parse_row(&body)),
                b'E' => response.error = Some(format_error(&body)),
                b's' => response.is_suspended = true,
                _ => {}
            }
        }
        Response { is_closed: true, ..response }
    }

    /// Returns the next message's tag and body, or `None` if the server has closed the connection.
    pub(crate) fn read_message(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut header = [0; 5];
        self.socket.read_exact(&mut header).ok()?;
        let mut body = vec![0; (&header[1..]).get_u32() as usize - 4];
        self.socket.read_exact(&mut body).ok()?;
        Some((header[0], body))
    }

    /// A failure shows in the response, which may have the server's reason for closing the connection.
    fn write(&mut self, tag: &[u8], parts: &[&[u8]]) {
        let body = parts.concat();
        let len = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
        let _may_be_closed = self.socket.get_mut().write_all(&[tag, &len, &body].concat());
    }
}

impl Response {
    #[track_caller]
    pub(crate) fn expect_rows(self) -> Vec<Vec<String>> {
        assert_eq!((self.error, self.is_closed), (None, false));
        self.rows
    }
}

fn parse_columns(mut body: &[u8]) -> Vec<(String, u32)> {
    let mut columns = Vec::new();
    for _ in 0..body.get_u16() {
        let (name, fields) = body.split_at(body.iter().position(|byte| *byte == 0).unwrap());
        // The name's terminator, the table and the column's number precede the type.
        columns.push((String::from_utf8(name.to_vec()).unwrap(), (&fields[7..]).get_u32()));
        body = &fields[19..];
    }
    columns
}

fn parse_row(mut body: &[u8]) -> Vec<String> {
    let mut values = Vec::new();
    for _ in 0..body.get_u16() {
        values.push(match usize::try_from(body.get_i32()) {
            Ok(len) => String::from_utf8(body.split_off(..len).unwrap().to_vec()).unwrap(),
            Err(_) => "NULL".to_owned(),
        });
    }
    values
}

fn format_error(body: &[u8]) -> String {
    let fields = str::from_utf8(body).unwrap();
    let field = |tag| fields.split('\0').find_map(|field| field.strip_prefix(tag));
    let hint = field('H').map_or_default(|hint| format!("; hint: {hint}"));
    format!("{} {}{hint}", field('C').unwrap(), field('M').unwrap())
}
