//! HTTP requests to a test server. Each has its own connection, and none is retried.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::Value;
use ureq::http;

use super::{TIMEOUT, TestServer, json_lines, text};

impl TestServer {
    pub(crate) fn request(&self, method: &str, path: &str) -> Request {
        Request::new(method, format!("http://{}{path}", self.address))
    }

    pub(crate) fn get(&self, path: &str) -> Request {
        self.request("GET", path)
    }

    /// Prepares a request for the Iceberg catalog's tables of the default namespace.
    pub(crate) fn catalog_tables(&self, suffix: &str) -> Request {
        self.catalog("GET", &format!("/v1/namespaces/default/tables{suffix}"))
    }

    pub(crate) fn catalog(&self, method: &str, path: &str) -> Request {
        Request::new(method, format!("{}{path}", self.catalog_url))
    }

    pub(crate) fn connect(&self) -> TcpStream {
        let connection = TcpStream::connect(&self.address).unwrap();
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        connection
    }

    /// Sends a query without waiting for the response.
    pub(crate) fn begin_query(&self, sql: &str) -> TcpStream {
        let mut connection = self.connect();
        let head = "POST /v1/query HTTP/1.1\r\nHost: localhost\r\nConnection: close";
        let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{sql}", sql.len());
        connection.write_all(request.as_bytes()).unwrap();
        connection
    }
}

/// Returns the raw response to [`TestServer::begin_query`].
pub(crate) fn read_response(connection: TcpStream) -> String {
    std::io::read_to_string(connection).unwrap()
}

#[derive(Debug)]
#[must_use]
pub(crate) struct Request {
    head: http::request::Builder,
    body: Vec<u8>,
}

impl Request {
    fn new(method: &str, url: String) -> Request {
        Request { head: http::Request::builder().method(method).uri(url), body: Vec::new() }
    }

    pub(crate) fn header(self, name: &str, value: &str) -> Request {
        Request { head: self.head.header(name, value), ..self }
    }

    pub(crate) fn token(self, token: &str) -> Request {
        self.header("Authorization", &format!("Bearer {token}"))
    }

    pub(crate) fn body(self, body: impl AsRef<[u8]>) -> Request {
        Request { body: body.as_ref().to_vec(), ..self }
    }

    /// Sends the request, and asserts the status.
    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Response {
        let request =
            format!("{} {:.200}", self.head.uri_ref().unwrap(), String::from_utf8_lossy(&self.body));
        let response = self.send();
        assert_eq!(response.status, status, "{request}\n{}", response.text());
        response
    }

    pub(crate) fn send(self) -> Response {
        self.try_send().unwrap()
    }

    /// Returns an error if the connection fails.
    pub(crate) fn try_send(self) -> Result<Response, ureq::Error> {
        let (head, body) = self.open()?.into_parts();
        let mut bytes = Vec::new();
        body.into_reader().read_to_end(&mut bytes)?;
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body: bytes })
    }

    /// Returns the body of a successful response as it arrives.
    pub(crate) fn stream(self) -> impl BufRead {
        let response = self.open().unwrap();
        assert_eq!(response.status(), 200);
        BufReader::new(response.into_body().into_reader())
    }

    fn open(self) -> Result<http::Response<ureq::Body>, ureq::Error> {
        let config = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
        let client = config.timeout_global(Some(TIMEOUT)).build().new_agent();
        match self.head.method_ref().map(http::Method::as_str) {
            Some("GET" | "HEAD" | "DELETE") => client.run(self.head.body(())?),
            _ => client.run(self.head.body(self.body)?),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: http::HeaderMap,
    body: Vec<u8>,
}

impl Response {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    pub(crate) fn rows(&self) -> Value {
        json_lines(&self.text())
    }

    /// Returns the message of an error response.
    pub(crate) fn detail(&self) -> String {
        text(&self.json()["detail"]).to_owned()
    }

    pub(crate) fn hint(&self) -> String {
        self.json()["hint"].as_str().unwrap_or_default().to_owned()
    }
}
