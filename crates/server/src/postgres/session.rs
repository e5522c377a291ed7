//! `Session`: logs a client in, and does what the state machine of its connection requests.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cli::process::stop_signal::wait_closed;
use http_server::{Slot, TimeoutSocket, Timeouts};
use postgres_wire::{CancelKey, Request, ResultId};
use query_wire::{PostgresSession, Protocol, Query, QueryError, QueryErrorKind};
use tokio::net::TcpStream;
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::auth::permissions::{Permissions, Scope};
use crate::limits::reserved_bytes::UNRESERVED_BYTES_MAX;
use crate::limits::timeouts::{UNRESERVED_PREFIX_BYTES, UploadTimer, enable_keepalive, response_timeouts};
use crate::postgres::connection::{Connection, Greeting};
use crate::postgres::memory::{SessionMemory, is_large};
use crate::postgres::port::{Port, Registration};
use crate::postgres::results::Results;
use crate::postgres::shared_socket::SharedSocket;
use crate::query::QueryTables;
use crate::query::described_tables::Descriptions;
use crate::state::ServerState;

/// How long a write may stay blocked while nobody else waits for memory.
const WRITE_TIMEOUT: Duration = Duration::from_mins(10);

/// How much input is read ahead during a query. A read notices at once that the client has disconnected.
const READ_AHEAD_BYTES_MAX: usize = 32 << 10;

/// How often a query checks for a disconnect behind more input than that.
const DISCONNECT_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Why a connection ends.
enum End {
    /// The client has left, or has already been told.
    Closed,
    Fatal(QueryError),
    Shutdown,
}

struct Session<'s> {
    server: &'s ServerState,
    port: &'s Port,
    peer: IpAddr,
    /// `None` before the first query.
    descriptions: Option<Arc<Descriptions>>,
    connection: &'s mut Connection,
    socket: &'s SharedSocket,
    registration: Registration<'s>,
    /// The client's password. It is checked again for all input and each piece of a result, because a reload may
    /// revoke it.
    token: String,
    results: Results<ResultId>,
    memory: SessionMemory,
    /// The timer of the large message that is arriving, and how many of its bytes have arrived.
    upload: (UploadTimer, usize),
    read_ahead_bytes: usize,
}

pub(super) async fn serve(port: Arc<Port>, socket: TcpStream, peer: IpAddr, slot: Slot) {
    let ServerState { budget, read_requests, credentials, .. } = &*port.server;
    let _best_effort = socket.set_nodelay(true);
    enable_keepalive(&socket);
    let timeouts = Timeouts {
        write_timeout: Some(WRITE_TIMEOUT),
        ..response_timeouts([&budget.responses, read_requests])
    };

    let socket = SharedSocket::new(socket);
    let timed = TimeoutSocket::new(socket.clone(), slot.clone(), timeouts);
    let key = port.new_key();
    let mut connection = Connection::new(timed, credentials.tls.clone(), credentials.tokens.is_some(), key);

    let end = tokio::select! {
        biased;
        () = wait_closed(port.server.shutdown_signal()) => End::Shutdown,
        end = log_in_and_run(&port, &mut connection, &socket, peer, key, &slot) => end,
    };

    let error = match end {
        End::Closed => None,
        End::Fatal(error) => {
            port.log(format!("a PostgreSQL client at {peer} was rejected: {error}"));
            Some(error)
        }
        End::Shutdown => {
            let message = "terminating connection because the server is stopping";
            Some(QueryError::new(QueryErrorKind::Busy, message).sql_state("57P01"))
        }
    };
    slot.set_idle(true);
    connection.close(error).await;
}

async fn log_in_and_run(
    port: &Port,
    connection: &mut Connection,
    socket: &SharedSocket,
    peer: IpAddr,
    key: CancelKey,
    slot: &Slot,
) -> End {
    let token = match connection.greet().await {
        Some(Greeting::Login { password }) => password.unwrap_or_default(),
        Some(Greeting::Cancel(key)) => {
            port.cancel(key);
            return End::Closed;
        }
        None => return End::Closed,
    };

    let registration = match authorize(&port.server, &token).and_then(|_| port.register(key)) {
        Ok(registration) => registration,
        Err(error) => return End::Fatal(error),
    };
    slot.set_idle(false);
    connection.protocol.authenticate(Ok(()));

    let mut session = Session {
        server: &port.server,
        port,
        peer,
        descriptions: None,
        connection,
        socket,
        registration,
        memory: SessionMemory::new(port.token_bytes(&token)),
        token,
        results: Results::new(),
        upload: Default::default(),
        read_ahead_bytes: 0,
    };

    loop {
        if let Err(end) = session.handle_next_request().await {
            return end;
        }
    }
}

/// Returns a token's current permissions. Fails if it may read nothing.
fn authorize(server: &ServerState, token: &str) -> Result<Arc<Permissions>, QueryError> {
    let Some(tokens) = &server.credentials.tokens else { return Ok(Permissions::all()) };
    let permissions = tokens.permissions_of(token).ok_or_else(|| {
        let message = "password authentication failed: the password is not one of the server's tokens";
        QueryError::new(QueryErrorKind::Query, message).sql_state("28P01")
    })?;
    if !permissions.allows_any(Scope::Read) {
        return Err(permission_denied("SQL needs a token with the scope read"));
    }
    Ok(permissions)
}

fn permission_denied(reason: &str) -> QueryError {
    QueryError::new(QueryErrorKind::Query, format!("permission denied: {reason}")).sql_state("42501")
}

async fn wait_for_disconnect(socket: &SharedSocket) {
    while !socket.is_closed_by_peer() {
        sleep(DISCONNECT_POLL_INTERVAL).await;
    }
}

impl Session<'_> {
    async fn handle_next_request(&mut self) -> Result<(), End> {
        let server = self.server;
        match self.connection.protocol.poll() {
            Request::Read { message_bytes } => self.read(message_bytes).await?,
            Request::Write(bytes) => self.write(bytes).await?,
            Request::Yield => yield_now().await,
            Request::Start { result, query, timeout } => {
                self.start(result, query)?;
                self.results.activate(result, timeout);
            }
            Request::Fetch(result) => self.fetch(result).await?,
            Request::Suspend(result) => self.results.suspend(result, |unread, pieces, is_fetching| {
                server.queries.spool(unread, pieces, is_fetching, &server.streams, &server.budget.statements)
            }),
            Request::Resume { result, timeout } => self.results.activate(result, timeout),
            Request::Drop(result) => self.results.remove(result),
            Request::Close | Request::AcceptTls | Request::Authenticate { .. } | Request::Cancel(_) => {
                return Err(End::Closed);
            }
        }
        Ok(())
    }

    /// Returns the token's current permissions. Fails if they no longer cover the open results.
    fn permissions(&self) -> Result<Arc<Permissions>, End> {
        let current = authorize(self.server, &self.token).map_err(End::Fatal)?;
        if !self.results.permissions().all(|earlier| current.includes(earlier, Scope::Read)) {
            return Err(End::Fatal(permission_denied(
                "a reload has reduced the token's permissions while a result was open",
            )));
        }
        Ok(current)
    }

    fn start(&mut self, result: ResultId, mut query: Query) -> Result<(), End> {
        let server = self.server;
        let permissions = self.permissions()?;
        let files = server.current().s3.files();
        let mut tables = QueryTables::new(&server.streams, &server.catalog, files, Arc::clone(&permissions));
        if let Protocol::Postgres(request) = &mut query.protocol {
            request.session.server_started_at = self.port.opened_at;
            tables.descriptions = Some(self.descriptions(&request.session));
        }
        self.results.insert(
            result,
            server.queries.start(query, tables, server.shutdown_signal()),
            permissions,
        );
        Ok(())
    }

    /// The connections that agree in their address, token, user, database and application count as one client's pool.
    fn descriptions(&mut self, session: &PostgresSession) -> Arc<Descriptions> {
        let descriptions = self.descriptions.get_or_insert_with(|| {
            let application = session.settings.iter().find(|(name, _)| name == "application_name");
            let client = (self.peer, &self.token, &session.user, &session.database, application);
            Arc::new(self.port.described_tables.for_connection(&format!("{client:?}")))
        });
        Arc::clone(descriptions)
    }

    /// Waits for more input. `message_bytes` is the size of the incomplete message.
    async fn read(&mut self, message_bytes: usize) -> Result<(), End> {
        let budget = &self.server.budget;
        let protocol = &mut self.connection.protocol;
        let result_bytes = protocol.suspended_bytes();
        let statement_bytes = protocol.held_bytes() - result_bytes
            + self.descriptions.as_deref().map_or(0, Descriptions::held_bytes);
        self.memory.reserve_statements(budget, statement_bytes, message_bytes).map_err(End::Fatal)?;
        let unreserved_bytes = UNRESERVED_BYTES_MAX.saturating_sub(statement_bytes);
        if let Err(error) = self.memory.reserve_results(budget, result_bytes.saturating_sub(unreserved_bytes))
        {
            protocol.discard_suspended(&error);
            return Ok(());
        }
        self.read_ahead_bytes = 0;
        if is_large(message_bytes) {
            self.read_large_message(message_bytes).await?;
        } else {
            self.upload = Default::default();
            loop {
                tokio::select! {
                    biased;
                    () = self.results.next_timeout() => self.results.enforce_timeouts(),
                    read = self.connection.read() => break read.map(drop).map_err(|_| End::Closed)?,
                }
            }
        }
        // A cancellation that found no running statement must not hit the next one.
        self.registration.cancellations.mark_unchanged();
        self.permissions().map(drop)
    }

    async fn read_large_message(&mut self, message_bytes: usize) -> Result<(), End> {
        let pool = &self.server.read_requests;
        let (timer, received_bytes) = &mut self.upload;
        let needs_memory = *received_bytes >= UNRESERVED_PREFIX_BYTES;
        if needs_memory && let Err(error) = self.memory.reserve_message(pool, message_bytes).await {
            self.connection.protocol.reject_message(error);
            return Ok(());
        }
        let read = timer.read(needs_memory.then_some(pool), self.connection.read()).await;
        let bytes = read.and_then(Result::ok).ok_or(End::Closed)?;
        timer.record_bytes(bytes);
        *received_bytes += bytes;
        Ok(())
    }

    async fn write(&mut self, bytes: Bytes) -> Result<(), End> {
        self.upload = Default::default();
        self.connection.unsent = bytes;
        loop {
            tokio::select! {
                biased;
                written = self.connection.flush() => return written.map_err(|_| End::Closed),
                Ok(()) = self.registration.cancellations.changed(), if self.results.has_active() => {
                    self.results.fail_active(postgres_wire::canceled());
                }
                () = self.results.next_timeout() => self.results.enforce_timeouts(),
            }
        }
    }

    async fn fetch(&mut self, result: ResultId) -> Result<(), End> {
        let held_bytes = self.connection.protocol.held_bytes();
        if let Err(error) = self.memory.reserve_row(&self.server.budget, held_bytes) {
            self.results.fail_active(error);
        }
        let piece = loop {
            let may_read = self.read_ahead_bytes < READ_AHEAD_BYTES_MAX;
            tokio::select! {
                biased;
                Ok(()) = self.registration.cancellations.changed() => {
                    self.results.fail_active(postgres_wire::canceled());
                }
                () = self.results.next_timeout() => self.results.enforce_timeouts(),
                piece = self.results.next_piece(result) => break piece.ok_or(End::Shutdown)?,
                read = self.connection.read(), if may_read => {
                    self.read_ahead_bytes += read.map_err(|_| End::Closed)?;
                }
                () = wait_for_disconnect(self.socket), if !may_read => return Err(End::Closed),
            }
        };
        self.permissions()?;
        self.connection.protocol.deliver(piece);
        Ok(())
    }
}
