//! `Player`: plays a script on a socket. It writes, waits, and keeps to the speed of the link; the script
//! says what goes wrong.

use std::io;
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::WriteHalf;

use crate::content::{Content, piece};
use crate::link::{Link, Schedule, slice_len};
use crate::script::{End, Script, Step};
use crate::state::State;

/// How much of a file is written at once: large enough for few calls, and small enough to stay in the cache
/// of the CPU.
const PIECE_LEN: usize = 256 << 10;

/// Given bytes are not copied before they are written, so larger pieces only save calls.
const GIVEN_PIECE_LEN: usize = 1 << 20;

/// Timers fire at the next full millisecond, on average this much late.
const TIMER_LATENESS: Duration = Duration::from_micros(600);

pub(crate) struct Player<'a> {
    state: &'a State,
    pub(crate) writer: WriteHalf<'a>,
    schedule: Schedule,
    /// Parts of the head and the framing, which are written together with what follows.
    pending: BytesMut,
    buffer: Vec<u8>,
    /// The log index of the current request.
    request: usize,
    /// The highest rate of the present body, and the length of its slices. `None` without a limit.
    pace: Option<(u64, usize)>,
}

impl<'a> Player<'a> {
    pub(crate) fn new(state: &'a State, writer: WriteHalf<'a>) -> Player<'a> {
        Player {
            state,
            writer,
            schedule: Schedule::default(),
            pending: BytesMut::new(),
            buffer: Vec::new(),
            request: 0,
            pace: None,
        }
    }

    /// Sends the response to the request with this log index, which came in at `arrived`.
    pub(crate) async fn play(
        &mut self,
        request: usize,
        arrived: Duration,
        script: Script,
    ) -> io::Result<End> {
        self.request = request;
        self.pace = self.pace(script.body_bytes_per_second);
        let begin = self.schedule.begin(&self.state.wire, arrived);
        self.until(begin).await;

        let mut source = script.source;
        for step in script.head.into_iter().chain(script.body) {
            match step {
                Step::Frame(bytes) => {
                    self.state.log.set_status(request, script.status);
                    self.pending.extend_from_slice(&bytes);
                    if self.pending.len() >= PIECE_LEN {
                        self.flush().await?;
                    }
                }
                Step::Body(range) => self.body(&source, range).await?,
                Step::Other(bytes) => self.write(&bytes).await?,
                // This only ends with an error of the socket, or with the origin.
                Step::Endless => loop {
                    self.pending.extend_from_slice(format!("{PIECE_LEN:x}\r\n").as_bytes());
                    self.write(&vec![b'x'; PIECE_LEN]).await?;
                    self.pending.extend_from_slice(b"\r\n");
                },
                Step::Change(path) => source = self.state.change(&path, source.len()),
                Step::Wait(pause) => {
                    self.flush().await?;
                    tokio::time::sleep(pause).await;
                    self.schedule.skip_to(self.state.now());
                }
                Step::End(end) => {
                    self.flush().await?;
                    return Ok(end);
                }
            }
        }

        self.flush().await?;
        Ok(script.end)
    }

    fn pace(&self, own: Option<u64>) -> Option<(u64, usize)> {
        let link = &self.state.wire.link;
        let rate = own.unwrap_or(Link::UNLIMITED).min(link.bytes_per_second_per_connection);
        let lowest = rate.min(link.bytes_per_second_total);
        (lowest != Link::UNLIMITED).then(|| (rate, slice_len(lowest)))
    }

    async fn body(&mut self, source: &Content, range: Range<u64>) -> io::Result<()> {
        if let Content::Bytes(bytes) = source {
            for piece in piece(bytes, range)?.chunks(GIVEN_PIECE_LEN) {
                self.write(piece).await?;
            }
            return Ok(());
        }
        let mut offset = range.start;
        while offset < range.end {
            let mut piece = std::mem::take(&mut self.buffer);
            piece.resize(usize::try_from(range.end - offset).unwrap_or(usize::MAX).min(PIECE_LEN), 0);
            source.read_at(offset, &mut piece)?;
            offset += piece.len() as u64;
            self.write(&piece).await?;
            self.buffer = piece;
        }
        Ok(())
    }

    /// Writes bytes of the body, in slices if the pace requires it.
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some((rate, slice_len)) = self.pace else { return self.push(bytes).await };
        self.flush().await?;
        for slice in bytes.chunks(slice_len) {
            let arrival = self.schedule.next(&self.state.wire, self.state.now(), slice.len() as u64, rate);
            self.until(arrival).await;
            self.push(slice).await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.push(&[]).await
    }

    /// Writes the pending bytes, and then `bytes`. The log counts those of the body that the kernel has
    /// taken.
    async fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut rest = self.pending.split().chain(bytes);
        while rest.has_remaining() {
            let before = rest.last_ref().len();
            if self.writer.write_buf(&mut rest).await? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            let of_body = before - rest.last_ref().len();
            if of_body > 0 {
                self.state.log.sent(self.request, of_body as u64);
            }
        }
        Ok(())
    }

    async fn until(&self, at: Duration) {
        let wake = at.saturating_sub(TIMER_LATENESS);
        let pause = wake.saturating_sub(self.state.now());
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}
