//! One connection: reads its requests, and writes their responses in the same order.
//!
//! Records are put into the log's queue as they arrive, and only their responses wait for the disk. So the requests of one
//! producer share their syncs.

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
use crate::server::kafka::session::{Reply, Session};
use crate::server::patience::{FIRST_BYTES, Upload, while_nobody_waits};
use crate::server::refusals::Sender;

/// A request may be somewhat longer than a batch, so that a batch that is just too long gets a proper refusal.
const REQUEST_BYTES_MAX: usize = BATCH_BYTES_MAX + (4 << 20);

/// A client that has not shown its token yet may send only this much in a request, and must be quick.
const STRANGER_BYTES_MAX: usize = 16 << 10;
const STRANGER_TIME_MAX: Duration = Duration::from_secs(10);

/// A connection without a request for this long is closed. Clients close theirs a minute earlier.
const IDLE_MAX: Duration = Duration::from_mins(10);

/// How long the bytes of one response may take.
const TRANSFER_MAX: Duration = Duration::from_mins(1);

/// How many responses of one connection may wait for the disk or for the client.
const REPLIES_MAX: usize = 64;

/// TLS begins with these bytes.
const TLS_HELLO: [u8; 2] = [0x16, 0x03];

pub(super) async fn serve(broker: Arc<Broker>, socket: TcpStream, seat: Seat) {
    let Ok((own, peer)) = socket.local_addr().and_then(|own| Ok((own, socket.peer_addr()?))) else { return };
    let _slower = socket.set_nodelay(true);
    let node = Node { host: own.ip().to_canonical().to_string(), port: own.port() };
    let budget = &broker.daemon.budget;
    let socket = Impatient::new(socket, seat, while_nobody_waits([&budget.answers, &budget.bodies]));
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
            // The certificate is for the name that the client has asked for, and not for the address.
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
    let ((from, mut to), (replies, mut waiting)) =
        (tokio::io::split(socket), mpsc::channel::<Reply>(REPLIES_MAX));
    let mut from = BufReader::new(from);
    let read = async {
        let running = session.caller.broker.daemon.running();
        tokio::select! {
            () = end_of(running) => {}
            ended = read_all(&mut session, &mut from, &replies) => drop(ended.map_err(|refusal| session.caller.told(refusal))),
        }
        drop(replies);
    };
    let write = async {
        let mut is_open = true;
        // The replies are awaited even if the client is gone, because that finishes their appends.
        while let Some(reply) = waiting.recv().await {
            let (bytes, is_last, _share) = reply.await;
            let send = async { to.write_all(&bytes).await.and(to.flush().await) };
            let is_sent = is_open && matches!(timeout(TRANSFER_MAX, send).await, Ok(Ok(())));
            if is_open && (is_last || !is_sent) {
                is_open = false;
                waiting.close();
            }
        }
        let _is_gone = timeout(STRANGER_TIME_MAX, to.shutdown()).await;
    };
    tokio::join!(read, write);
    // If unread requests were left, the system would reset the connection, and the client could lose its last responses.
    let _is_gone = timeout(Duration::from_secs(1), tokio::io::copy(&mut from, &mut tokio::io::sink())).await;
}

/// Reads and handles requests until the connection is to end.
async fn read_all(
    session: &mut Session,
    from: &mut (impl AsyncRead + Unpin),
    replies: &mpsc::Sender<Reply>,
) -> Outcome<()> {
    // The place for a reply is taken first, so that no append is left without somebody who waits for it.
    while let Ok(place) = replies.reserve().await {
        let next = tokio::select! {
            () = replies.closed() => None,
            next = read_request(session, from) => next?,
        };
        let Some((request, share)) = next else { break };
        let (reply, is_last) = session.handle(request, share).await?;
        place.send(reply);
        if is_last {
            break;
        }
        // A client that does not read must not pile up responses.
        if session.has_long_reply {
            drop(replies.reserve_many(REPLIES_MAX).await);
        }
    }
    Ok(())
}

/// Returns the next request with the memory that it takes, or `None` if the client has gone away or is silent.
async fn read_request(
    session: &Session,
    from: &mut (impl AsyncRead + Unpin),
) -> Outcome<Option<(Bytes, Share)>> {
    let (bytes_max, idle_max) = if session.is_stranger() {
        (STRANGER_BYTES_MAX, STRANGER_TIME_MAX)
    } else {
        (REQUEST_BYTES_MAX, IDLE_MAX)
    };
    let Ok(Ok(len)) = timeout(idle_max, from.read_u32()).await else { return Ok(None) };
    if len.to_be_bytes().starts_with(&TLS_HELLO) {
        return Err(Code::InvalidRequest.because("it uses TLS, and this daemon has no --tls-cert"));
    }
    let len = len as usize;
    if len > bytes_max {
        return Err(Code::MessageTooLarge
            .because(format!("a request has at most {bytes_max} bytes, or this is not Kafka's protocol")));
    }
    let (room, mut share, mut upload) =
        (&session.caller.broker.daemon.budget.bodies, Share::default(), Upload::default());
    let mut request = Vec::with_capacity(len.min(FIRST_BYTES));
    while request.len() < len {
        let is_long = request.len() >= FIRST_BYTES;
        if is_long && share.bytes() == 0 {
            room.grow(&mut share, COPIES * len).await.map_err(busy)?;
            request.reserve_exact(len - request.len());
        }
        let lacking = if is_long { len } else { len.min(FIRST_BYTES) } - request.len();
        match upload
            .next(Some(room).filter(|_| is_long), from.read_buf(&mut (&mut request).limit(lacking)))
            .await
        {
            Some(Ok(read @ 1..)) => upload.note(read),
            _ => return Ok(None),
        }
    }
    Ok(Some((request.into(), share)))
}
