//! Serves one Kafka connection: reads requests, and writes the responses in request order.
//!
//! Produce requests are pipelined. Their records are queued in the log on arrival, and only the responses wait for the
//! disk, so consecutive requests of one producer share an fsync (group commit).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use budget::Reservation;
use bytes::{BufMut, Bytes};
use cli::process::stop_signal::wait_closed;
use http_server::{Slot, TimeoutSocket};
use kafka_wire::{BrokerAddress, ErrorCode, KafkaResult};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Broker, Caller, busy_error};
use crate::kafka::produce::{BATCH_BYTES_MAX, MEMORY_COPIES};
use crate::kafka::session::{EncodedResponse, PendingResponse, Session};
use crate::limits::rejections::ClientInfo;
use crate::limits::timeouts::{UNRESERVED_PREFIX_BYTES, UploadTimer, response_timeouts};

/// The request size limit exceeds the batch size limit, so that a slightly oversized batch gets an error response
/// instead of a closed connection.
const REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + (4 << 20);

/// The stricter request size limit and timeout for clients that have not authenticated yet.
const UNAUTHENTICATED_BYTES_MAX: usize = 16 << 10;
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(10);

/// The idle timeout of a connection. Clients close idle connections a minute earlier by default.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// The timeout for writing one response.
const WRITE_TIMEOUT: Duration = Duration::from_mins(1);

/// The maximum number of responses per connection that wait for the disk or for the client to read them.
const PENDING_RESPONSES_MAX: usize = 64;

/// The first bytes of a TLS handshake.
const TLS_HELLO: [u8; 2] = [0x16, 0x03];

pub(super) async fn serve(broker: Arc<Broker>, socket: TcpStream, slot: Slot) {
    let Ok(local) = socket.local_addr() else { return };
    let Ok(peer) = socket.peer_addr() else { return };
    let _best_effort = socket.set_nodelay(true);
    let node = BrokerAddress { host: local.ip().to_canonical().to_string(), port: local.port() };
    let budget = &broker.server.budget;
    let timeouts = response_timeouts([&budget.responses, &budget.bodies, &broker.server.read_requests]);
    let socket = TimeoutSocket::new(socket, slot, timeouts);

    let sender = ClientInfo { address: Some(peer.ip().to_canonical()), ..ClientInfo::default() };
    let mut caller = Caller {
        broker,
        client_id: String::new(),
        peer: peer.ip().to_canonical(),
        broker_address: node,
        sender,
        alive: Arc::new(()),
    };

    let Some(tls) = caller.broker.server.credentials.tls.as_ref().map(http_server::Tls::acceptor) else {
        return run_session(Session::new(caller), socket).await;
    };
    match timeout(UNAUTHENTICATED_TIMEOUT, tls.accept(socket)).await {
        Ok(Ok(socket)) => {
            // Advertise the SNI host name, because the certificate is valid for that name and not for the IP address.
            if let Some(name) = socket.get_ref().1.server_name() {
                name.clone_into(&mut caller.broker_address.host);
            }
            Box::pin(run_session(Session::new(caller), socket)).await;
        }
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            caller.broker.log_rate_limited(format!(
                "a Kafka client at {} was rejected, because this server requires TLS: {error}",
                caller.peer
            ));
        }
        _ => {}
    }
}

async fn run_session(mut session: Session, socket: impl AsyncRead + AsyncWrite) {
    let (reader, mut writer) = tokio::io::split(socket);
    let (replies, mut pending) = mpsc::channel::<PendingResponse>(PENDING_RESPONSES_MAX);
    let mut reader = BufReader::new(reader);

    let read = async {
        let running = session.caller.broker.server.shutdown_signal();
        tokio::select! {
            () = wait_closed(running) => {}
            result = read_requests(&mut session, &mut reader, &replies) => {
                if let Err(error) = result {
                    session.caller.log_error(error);
                }
            }
        }
        drop(replies);
    };

    let write = async {
        let mut is_open = true;
        // Await all responses even after the client disconnects, because that drives their appends to completion.
        while let Some(reply) = pending.recv().await {
            let EncodedResponse { bytes, is_last, reservation: _reservation } = reply.await;
            let send = async { writer.write_all(&bytes).await.and(writer.flush().await) };
            let is_sent = is_open && matches!(timeout(WRITE_TIMEOUT, send).await, Ok(Ok(())));
            if is_open && (is_last || !is_sent) {
                is_open = false;
                pending.close();
            }
        }
        let _best_effort = timeout(UNAUTHENTICATED_TIMEOUT, writer.shutdown()).await;
    };

    tokio::join!(read, write);
    // Drain unread requests. Closing a socket with unread data sends a TCP reset, and the client could lose its last
    // responses.
    let _best_effort =
        timeout(Duration::from_secs(1), tokio::io::copy(&mut reader, &mut tokio::io::sink())).await;
}

/// Reads and handles requests until the connection should close.
async fn read_requests(
    session: &mut Session,
    reader: &mut (impl AsyncRead + Unpin),
    replies: &mpsc::Sender<PendingResponse>,
) -> KafkaResult<()> {
    // Reserve a slot in the response queue before handling the request, so that every append that starts has a response
    // that will be awaited.
    while let Ok(permit) = replies.reserve().await {
        let next = tokio::select! {
            () = replies.closed() => None,
            next = read_request(session, reader) => next?,
        };
        let Some((request, reservation)) = next else { break };
        let (reply, is_last) = session.handle(request, reservation).await?;
        permit.send(reply);
        if is_last {
            break;
        }
        // Backpressure: after a large response, wait for the response queue to drain, so that a client that does not
        // read cannot pile up responses.
        if session.last_response_was_large {
            drop(replies.reserve_many(PENDING_RESPONSES_MAX).await);
        }
    }
    Ok(())
}

/// Reads the next request, and returns it with its memory reservation. Returns `None` on disconnect or timeout.
async fn read_request(
    session: &Session,
    reader: &mut (impl AsyncRead + Unpin),
) -> KafkaResult<Option<(Bytes, Reservation)>> {
    let permissions = session.permissions();
    let (bytes_max, idle_max) = if permissions.is_none() {
        (UNAUTHENTICATED_BYTES_MAX, UNAUTHENTICATED_TIMEOUT)
    } else {
        (REQUEST_BYTES_MAX, IDLE_TIMEOUT)
    };

    let Ok(Ok(len)) = timeout(idle_max, reader.read_u32()).await else { return Ok(None) };
    if len.to_be_bytes().starts_with(&TLS_HELLO) {
        return Err(
            ErrorCode::InvalidRequest.with_message("the client uses TLS, but this server has no --tls-cert")
        );
    }
    let len = len as usize;
    if len > bytes_max {
        return Err(ErrorCode::MessageTooLarge.with_message(format!(
            "the request exceeds {bytes_max} bytes, or does not use the Kafka protocol"
        )));
    }

    let server = &session.caller.broker.server;
    let may_append = permissions.is_some_and(|permissions| permissions.allows_any(Scope::Append));
    let pool = if may_append { &server.budget.bodies } else { &server.read_requests };
    let mut reservation = Reservation::default();
    let mut upload = UploadTimer::default();
    let mut request = Vec::with_capacity(len.min(UNRESERVED_PREFIX_BYTES));

    while request.len() < len {
        let is_large = request.len() >= UNRESERVED_PREFIX_BYTES;
        if is_large && reservation.bytes() == 0 {
            pool.grow(&mut reservation, MEMORY_COPIES * len).await.map_err(busy_error)?;
            request.reserve_exact(len - request.len());
        }
        let target_len = if is_large { len } else { len.min(UNRESERVED_PREFIX_BYTES) };
        let remaining = target_len - request.len();
        match upload
            .read(is_large.then_some(pool), reader.read_buf(&mut (&mut request).limit(remaining)))
            .await
        {
            Some(Ok(read @ 1..)) => upload.record_bytes(read),
            _ => return Ok(None),
        }
    }
    Ok(Some((request.into(), reservation)))
}
