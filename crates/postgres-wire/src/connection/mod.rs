//! The state machine of one connection: its public interface, and the dispatch of messages.

mod commands;
mod cursors;
mod described_queries;
mod extended;
mod run;
mod simple;
mod startup;

use std::collections::VecDeque;

use bytes::Bytes;
use query_wire::QueryError;

use self::described_queries::DescribedQueries;
use self::extended::Unchecked;
use self::run::Run;
use self::simple::Batch;
use crate::error::{PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::frontend::{Frontend, Header, Input, MESSAGE_BYTES_MAX};
use crate::output::Output;
use crate::prepared::Prepared;
use crate::request::{CancelKey, Request, ResultId};
use crate::session::Session;

/// How many messages and statements are handled between two [`Request::Yield`].
const STEPS_PER_YIELD: u8 = 16;

/// What the server offers to a connection and demands of it.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionOptions {
    /// Whether the connection is encrypted.
    pub tls: Tls,
    /// Whether the client must send a password.
    pub needs_password: bool,
    /// The key that cancels this connection's queries.
    pub key: CancelKey,
}

/// The state of a connection's encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// The server has no certificate.
    Unavailable,
    /// The client must request TLS before it logs in.
    Required,
    /// The handshake is done.
    Established,
}

/// The server's side of one connection.
#[derive(Debug)]
pub struct Connection {
    options: ConnectionOptions,
    phase: Phase,
    input: Input,
    output: Output,
    /// Requests that go to the driver before anything else happens.
    requests: VecDeque<Request>,
    session: Session,
    prepared: Prepared,
    /// The result that is being read. No message is handled meanwhile.
    run: Option<Run>,
    /// The statements of a `Query` message that have not started yet.
    batch: Option<Batch>,
    unchecked: Option<Unchecked>,
    /// A message that was taken from the input and is handled next.
    deferred: Option<Incoming>,
    /// After an error in the extended protocol, all messages up to `Sync` are ignored.
    is_skipping: bool,
    steps_since_yield: u8,
    results_started: u64,
    /// How many portals had been created at the last commit. A rollback closes the later ones.
    committed_portals: u64,
    described_queries: DescribedQueries,
    /// The only open result that the driver does not regard as suspended.
    active_result: Option<ResultId>,
}

#[derive(Debug)]
enum Phase {
    /// Before the startup message. Holds the codes of the encryption requests so far, since each may come only once.
    Startup(Vec<u32>),
    /// The client has been told to start the TLS handshake.
    Handshake,
    /// Before the password. Holds the settings of the startup message.
    Password(Vec<(String, String)>),
    /// Before the driver's verdict.
    Authenticating(Vec<(String, String)>),
    Ready,
    Closed,
}

/// A message of an authenticated client, or the reason why it is rejected.
#[derive(Debug)]
struct Incoming {
    tag: u8,
    message: Result<Frontend, SqlError>,
    size_bytes: usize,
}

impl Connection {
    /// Creates a connection that has received nothing yet.
    pub fn new(options: ConnectionOptions) -> Connection {
        Connection {
            options,
            phase: Phase::Startup(Vec::new()),
            input: Input::default(),
            output: Output::default(),
            requests: VecDeque::new(),
            session: Session::new("", ""),
            prepared: Prepared::default(),
            run: None,
            batch: None,
            unchecked: None,
            deferred: None,
            is_skipping: false,
            steps_since_yield: 0,
            results_started: 0,
            committed_portals: 0,
            described_queries: DescribedQueries::default(),
            active_result: None,
        }
    }

    /// Makes progress until the driver has to act.
    pub fn poll(&mut self) -> Request {
        loop {
            if let Some(request) = self.requests.pop_front() {
                return request;
            }
            if let Some(bytes) = self.output.take_due() {
                return Request::Write(bytes);
            }
            // Each step returns a request only if it has made no progress, and so can be repeated.
            let step = match self.phase {
                Phase::Startup(_) => self.read_startup(),
                Phase::Handshake => Ok(Some(self.accept_tls())),
                Phase::Password(_) => self.read_password(),
                Phase::Ready => self.step(),
                // A driver that polls without a verdict has not admitted the client.
                Phase::Authenticating(_) | Phase::Closed => return Request::Close,
            };
            match step {
                Ok(None) => {}
                Ok(Some(read @ Request::Read { .. })) => return self.before_read().unwrap_or(read),
                Ok(Some(request)) => return request,
                Err(error) => self.close_with(&error),
            }
        }
    }

    /// Adds bytes from the client.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    /// Responds to the incomplete message of the last [`Request::Read`] with an error, and drops it without buffering the
    /// rest.
    pub fn reject_message(&mut self, error: QueryError) {
        if !self.is_authenticated() {
            self.terminate(error);
        } else if let Some(header) = Header::read(self.input.bytes())
            && self.deferred.is_none()
        {
            self.deferred = Some(self.discard(header, error.into()));
        }
    }

    /// Passes on the next piece of the result that was last started or fetched. `None` is its end. A piece may end
    /// anywhere.
    pub fn deliver(&mut self, piece: Result<Option<Bytes>, QueryError>) {
        let Some(run) = &mut self.run else { return };
        match piece {
            Ok(Some(bytes)) => {
                if let Err(error) = run.result.push(&bytes) {
                    self.fail_run(&error);
                }
            }
            Ok(None) => {
                let id = run.result.id.take();
                self.drop_result(id);
            }
            Err(error) => {
                let error = run.statement.locate(error);
                self.fail_run(&error);
            }
        }
    }

    /// Sends a fatal error, and closes the connection.
    pub fn terminate(&mut self, error: QueryError) {
        self.close_with(&error.into());
    }

    /// Returns roughly how much memory the connection takes.
    pub fn held_bytes(&self) -> usize {
        size_of::<Connection>()
            + self.input.held_bytes()
            + self.output.held_bytes()
            + self.session.held_bytes()
            + self.prepared.held_bytes()
            + self.described_queries.held_bytes()
            + self.run.as_ref().map_or(0, |run| run.result.held_bytes())
            + self.batch.as_ref().map_or(0, Batch::held_bytes)
            + self.deferred.as_ref().map_or(0, |incoming| incoming.size_bytes)
    }

    /// Returns the part of [`Connection::held_bytes`] that the half-read results of portals take.
    pub fn suspended_bytes(&self) -> usize {
        self.prepared.result_bytes()
    }

    /// Frees those results. The next use of each of their portals fails with `error`.
    pub fn discard_suspended(&mut self, error: &QueryError) {
        for id in self.prepared.discard_results(error) {
            self.drop_result(id);
        }
    }

    /// Returns whether the client has logged in, and the connection is still open.
    pub fn is_authenticated(&self) -> bool {
        matches!(self.phase, Phase::Ready)
    }

    /// The client may stay silent for long, so it gets all output, and holds no engine.
    fn before_read(&mut self) -> Option<Request> {
        self.output.flush();
        let write = self.output.take_due().map(Request::Write);
        write.or_else(|| self.active_result.take().map(Request::Suspend))
    }

    /// Handles one piece of a result, one statement or one message. An error is fatal.
    fn step(&mut self) -> Result<Option<Request>, SqlError> {
        if self.run.is_some() {
            return Ok(self.continue_run());
        }

        self.steps_since_yield = (self.steps_since_yield + 1) % STEPS_PER_YIELD;
        if self.steps_since_yield == 0 {
            return Ok(Some(Request::Yield));
        }

        if self.batch.is_some() {
            if let Err(error) = self.continue_batch() {
                self.fail(&error);
            }
            return Ok(None);
        }
        if let Some(incoming) = self.deferred.take() {
            self.dispatch(incoming);
            return Ok(None);
        }

        let Some(header) = Header::read(self.input.bytes()) else {
            return Ok(Some(Request::Read { message_bytes: 0 }));
        };
        header.ensure_valid()?;
        let Header { tag, message_bytes } = header;
        let incoming = if message_bytes > MESSAGE_BYTES_MAX {
            let message =
                format!("the message has {message_bytes} bytes, and the limit is {MESSAGE_BYTES_MAX}");
            let error = SqlError::new(PROGRAM_LIMIT_EXCEEDED, message).hint("split the query into several");
            self.discard(header, error)
        } else if let Some(message) = self.input.take(message_bytes) {
            Incoming { tag, message: Frontend::decode(tag, &message), size_bytes: message_bytes }
        } else {
            return Ok(Some(Request::Read { message_bytes }));
        };
        self.dispatch(incoming);
        Ok(None)
    }

    fn discard(&mut self, header: Header, error: SqlError) -> Incoming {
        self.input.discard(header.message_bytes);
        Incoming { tag: header.tag, message: Err(error), size_bytes: 0 }
    }

    fn dispatch(&mut self, incoming: Incoming) {
        let tag = incoming.tag;
        if tag == b'X' {
            return self.close();
        }
        // A client may go on sending the data of a `COPY FROM` that was rejected.
        let is_copy = matches!(tag, b'd' | b'c' | b'f');
        if is_copy || (self.is_skipping && tag != b'S') {
            return;
        }
        if self.check_statement_before(incoming.message.as_ref().ok()) {
            self.deferred = Some(incoming);
            return;
        }
        if let Err(error) = incoming.message.and_then(|message| self.handle(message)) {
            self.fail(&error);
            if matches!(tag, b'Q' | b'F' | b'S') {
                self.sync();
            }
        }
    }

    fn handle(&mut self, message: Frontend) -> Result<(), SqlError> {
        match message {
            Frontend::Query(text) => self.start_batch(text)?,
            Frontend::Parse(parse) => self.parse(parse)?,
            Frontend::Bind(bind) => self.bind(bind)?,
            Frontend::DescribeStatement(name) => self.describe_statement(name)?,
            Frontend::DescribePortal(name) => self.describe_portal(name)?,
            Frontend::Execute(execute) => self.execute(execute)?,
            Frontend::CloseStatement(name) => self.close_statement(&name),
            Frontend::ClosePortal(name) => self.close_portal(&name),
            Frontend::Flush => self.output.flush(),
            Frontend::Sync => self.sync(),
        }
        Ok(())
    }

    /// Reports an error, and skips the rest of the `Query` message, or the messages up to `Sync`.
    fn fail(&mut self, error: &SqlError) {
        self.acknowledge_unchecked();
        self.output.error(error);
        self.session.fail();
        if !self.session.is_in_block() {
            self.drop_portals_after(self.committed_portals);
        }
        self.is_skipping = true;
        if self.batch.take().is_some() {
            self.sync();
        }
    }

    fn sync(&mut self) {
        self.is_skipping = false;
        if !self.session.is_in_block() {
            self.commit_portals();
        }
        self.session.become_ready(&mut self.output);
    }

    fn close_with(&mut self, error: &SqlError) {
        if !matches!(self.phase, Phase::Closed) {
            self.output.fatal(error);
            self.requests.clear();
            self.close();
        }
    }

    fn close(&mut self) {
        self.output.flush();
        self.run = None;
        self.phase = Phase::Closed;
    }
}
