//! Serves the requests of one connection in order, until either side closes it. A response's script decides how the
//! connection ends.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::log::LogEntry;
use crate::player::Player;
use crate::request::parse;
use crate::script::{End, Response};
use crate::state::State;

/// Serves requests until the connection ends. A socket error ends it silently.
pub(crate) async fn serve(mut stream: TcpStream, state: Arc<State>) {
    let number = state.log.connect();
    // Small writes are sent without delay. If this fails, the connection is already gone.
    let _is_set = stream.set_nodelay(true).is_ok();
    let life = state.wire.link.kill_after.unwrap_or(Duration::MAX);
    let end = timeout(life, serve_requests(&mut stream, &state, number)).await;
    if matches!(end, Err(_) | Ok(Ok(End::Reset))) {
        // Closing with a linger of zero sends RST instead of FIN.
        let _is_set = stream.set_zero_linger().is_ok();
    }
}

async fn serve_requests(stream: &mut TcpStream, state: &State, number: u64) -> io::Result<End> {
    let (mut reader, writer) = stream.split();
    let mut player = Player::new(state, writer);
    let mut buffer = BytesMut::with_capacity(4096);
    let mut arrived = Duration::ZERO;

    let end = loop {
        let (script, entry) = match parse(&buffer) {
            Ok(None) => {
                if reader.read_buf(&mut buffer).await? == 0 {
                    return Ok(End::Close);
                }
                arrived = state.now();
                continue;
            }
            Ok(Some((request, len))) => {
                buffer.advance(len);
                state.respond(request)
            }
            Err(status) => {
                (Response::text(status, "this is no request\n").script(false), LogEntry::default())
            }
        };
        let index = state.log.push(LogEntry { at: arrived, connection: number, ..entry });
        match player.play(index, arrived, script).await? {
            End::KeepAlive => {}
            End::Reset => return Ok(End::Reset),
            end => break end,
        }
    };

    if end == End::Close {
        player.writer.shutdown().await?;
    }
    // Lingering close: read until the client disconnects, because unread input would turn the FIN into an RST.
    let mut unread = [0; 4096];
    while reader.read(&mut unread).await? > 0 {}
    Ok(end)
}
