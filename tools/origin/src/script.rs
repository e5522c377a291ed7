//! `Script`: the steps of one response, which the player carries out. So a fault is data, and not a branch in
//! the IO.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::content::Content;

#[derive(Debug)]
pub(crate) enum Step {
    Wait(Duration),
    /// Bytes that are not part of the body: lines of the head or of chunks.
    Frame(Bytes),
    /// A range of the source.
    Body(Range<u64>),
    /// Bytes of the body that the source does not have.
    Other(Vec<u8>),
    /// Chunks of other bytes without end.
    Endless,
    /// The file at this path changes now, and is the source of the steps that follow.
    Change(String),
    /// The response ends here.
    End(End),
}

/// How a response ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The next response follows.
    KeepAlive,
    Close,
    Reset,
    /// Wait until the client goes away.
    Hang,
}

/// The whole response.
#[derive(Debug)]
pub(crate) struct Script {
    /// 0 if no status is sent.
    pub(crate) status: u16,
    pub(crate) head: Vec<Step>,
    pub(crate) body: Vec<Step>,
    /// Where the bytes of the body come from.
    pub(crate) source: Content,
    pub(crate) body_bytes_per_second: Option<u64>,
    /// What follows after the last step.
    pub(crate) end: End,
}

/// How the client learns where the body ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Framing {
    /// There is no body, and no header about it.
    None,
    Length(u64),
    Chunked,
}

/// A response before it is divided into steps.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) framing: Framing,
    /// The file or text of which the body is a range.
    pub(crate) source: Content,
    pub(crate) range: Range<u64>,
}

impl Response {
    pub(crate) fn text(status: u16, text: &'static str) -> Response {
        let len = text.len() as u64;
        let source = Content::Bytes(Bytes::from_static(text.as_bytes()));
        Response { status, headers: Vec::new(), framing: Framing::Length(len), source, range: 0..len }
    }

    /// Adds a header. Control characters are removed from its value, because they would end the line.
    #[must_use]
    pub(crate) fn with(mut self, name: &'static str, value: &str) -> Response {
        self.headers.push((name, value.chars().filter(|letter| !letter.is_control()).collect()));
        self
    }

    /// Returns the status line, and the header lines with the empty line after them.
    pub(crate) fn head(&self, keeps_alive: bool) -> [Bytes; 2] {
        // The reason after the status may be left out, but not the blank before it.
        let status_line = format!("HTTP/1.1 {} \r\n", self.status);
        let mut lines = String::with_capacity(256);
        for (name, value) in &self.headers {
            lines.extend([*name, ": ", value, "\r\n"]);
        }
        match self.framing {
            Framing::None => {}
            Framing::Length(len) => lines.extend(["Content-Length: ", &len.to_string(), "\r\n"]),
            Framing::Chunked => lines.push_str("Transfer-Encoding: chunked\r\n"),
        }
        lines.push_str(if keeps_alive { "\r\n" } else { "Connection: close\r\n\r\n" });
        [status_line.into(), lines.into()]
    }

    /// Returns the script without a fault.
    pub(crate) fn script(self, keeps_alive: bool) -> Script {
        Script {
            status: self.status,
            head: self.head(keeps_alive).map(Step::Frame).into(),
            body: vec![Step::Body(self.range)],
            source: self.source,
            body_bytes_per_second: None,
            end: if keeps_alive { End::KeepAlive } else { End::Close },
        }
    }
}
