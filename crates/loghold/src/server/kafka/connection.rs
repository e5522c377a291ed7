//! Serves one Kafka connection: reads requests, and writes the responses in request order.
//!
//! Produce requests are pipelined. Their records are queued in the log on arrival, and only the responses wait for the
//! disk, so consecutive requests of one producer share an fsync (group commit).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use budget::Share;
use bytes::{BufMut, Bytes};
use http_server::{Impatient, Seat};
use kafka_wire::{Code, Node, Outcome};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::process::stop_signal::end_of;
use crate::server::kafka::broker::{Broker, Caller, busy};
use crate::server::kafka::produce::{BATCH_BYTES_MAX, COPIES};
use crate::server::kafka::session::{EncodedResponse, Reply, Session};
use crate::server::patience::{FIRST_BYTES, Upload, while_nobody_waits};
use crate::server::refusals::Sender;

/// The request size limit exceeds the batch size limit, so that a slightly oversized batch gets an error response
/// instead of a closed connection.
const REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + (4 << 20);

/// The stricter request size limit and timeout for clients that have not authenticated yet.
const STRANGER_BYTES_MAX: usize = 16 << 10;
const STRANGER_TIME_MAX: Duration = Duration::from_secs(10);

/// The idle timeout of a connection. Clients close idle connections a minute earlier by default.
const IDLE_MAX: Duration = Duration::from_mins(10);

/// The timeout for writing one response.
const TRANSFER_MAX: Duration = Duration::from_mins(1);

/// The maximum number of responses per connection that wait for the disk or for the client to read them.
const REPLIES_MAX: usize = 64;

/// The first bytes of a TLS handshake.
const TLS_HELLO: [u8; 2] = [0x16, 0x03];

pub(super) async fn serve(broker: Arc<Broker>, socket: TcpStream, slot: Seat) {
    let Ok(local) = socket.local_addr() else { return };
    let Ok(peer) = socket.peer_addr() else { return };
    let _best_effort = socket.set_nodelay(true);
    let node = Node { host: local.ip().to_canonical().to_string(), port: local.port() };
    let budget = &broker.daemon.budget;
    let socket = Impatient::new(socket, slot, while_nobody_waits([&budget.answers, &budget.bodies]));
    let sender = Sender { address: Some(peer.ip().to_canonical()), ..Sender::default() };
    let mut caller = Caller {
        broker,
        client: String::new(),
        peer: peer.ip().to_canonical(),
        node,
        sender,
        alive: Arc::new(()),
    };
    let Some(tls) = caller.broker.daemon.credentials.tls.as_ref().map(http_server::Tls::acceptor) else {
        return converse(Session::new(caller), socket).await;
    };
    match timeout(STRANGER_TIME_MAX, tls.accept(socket)).await {
        Ok(Ok(socket)) => {
            // Advertise the SNI host name, because the certificate is valid for that name and not for the IP address.
            if let Some(name) = socket.get_ref().1.server_name() {
                name.clone_into(&mut caller.node.host);
            }
            Box::pin(converse(Session::new(caller), socket)).await;
        }
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            caller.broker.say(format!(
                "a Kafka client at {} was refused, because this daemon needs TLS: {error}",
                caller.peer
            ));
        }
        _ => {}
    }
}

async fn converse(mut session: Session, socket: impl AsyncRead + AsyncWrite) {
    let (reader, mut writer) = tokio::io::split(socket);
    let (replies, mut pending) = mpsc::channel::<Reply>(REPLIES_MAX);
    let mut reader = BufReader::new(reader);
    let read = async {
        let running = session.caller.broker.daemon.running();
        tokio::select! {
            () = end_of(running) => {}
            result = read_all(&mut session, &mut reader, &replies) => {
                if let Err(error) = result {
                    session.caller.told(error);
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
            let is_sent = is_open && matches!(timeout(TRANSFER_MAX, send).await, Ok(Ok(())));
            if is_open && (is_last || !is_sent) {
                is_open = false;
                pending.close();
            }
        }
        let _best_effort = timeout(STRANGER_TIME_MAX, writer.shutdown()).await;
    };
    tokio::join!(read, write);
    // Drain unread requests. Closing a socket with unread data sends a TCP reset, and the client could lose its last
    // responses.
    let _best_effort =
        timeout(Duration::from_secs(1), tokio::io::copy(&mut reader, &mut tokio::io::sink())).await;
}

/// Reads and handles requests until the connection should close.
async fn read_all(
    session: &mut Session,
    reader: &mut (impl AsyncRead + Unpin),
    replies: &mpsc::Sender<Reply>,
) -> Outcome<()> {
    // Reserve the queue slot first, so that every append that starts has a response that will be awaited.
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
        // Backpressure: after a large response, wait for the queue to drain, so that a client that does not read cannot
        // pile up responses.
        if session.has_long_reply {
            drop(replies.reserve_many(REPLIES_MAX).await);
        }
    }
    Ok(())
}

/// Reads the next request, and returns it with its memory reservation. Returns `None` on disconnect or timeout.
async fn read_request(
    session: &Session,
    reader: &mut (impl AsyncRead + Unpin),
) -> Outcome<Option<(Bytes, Share)>> {
    let (bytes_max, idle_max) = if session.is_stranger() {
        (STRANGER_BYTES_MAX, STRANGER_TIME_MAX)
    } else {
        (REQUEST_BYTES_MAX, IDLE_MAX)
    };
    let Ok(Ok(len)) = timeout(idle_max, reader.read_u32()).await else { return Ok(None) };
    if len.to_be_bytes().starts_with(&TLS_HELLO) {
        return Err(Code::InvalidRequest.because("it uses TLS, and this daemon has no --tls-cert"));
    }
    let len = len as usize;
    if len > bytes_max {
        return Err(Code::MessageTooLarge
            .because(format!("a request has at most {bytes_max} bytes, or this is not Kafka's protocol")));
    }
    let pool = &session.caller.broker.daemon.budget.bodies;
    let mut reservation = Share::default();
    let mut upload = Upload::default();
    let mut request = Vec::with_capacity(len.min(FIRST_BYTES));
    while request.len() < len {
        let is_large = request.len() >= FIRST_BYTES;
        if is_large && reservation.bytes() == 0 {
            pool.grow(&mut reservation, COPIES * len).await.map_err(busy)?;
            request.reserve_exact(len - request.len());
        }
        let target_len = if is_large { len } else { len.min(FIRST_BYTES) };
        let remaining = target_len - request.len();
        match upload
            .next(is_large.then_some(pool), reader.read_buf(&mut (&mut request).limit(remaining)))
            .await
        {
            Some(Ok(read @ 1..)) => upload.note(read),
            _ => return Ok(None),
        }
    }
    Ok(Some((request.into(), reservation)))
}
