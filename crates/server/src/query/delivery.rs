//! Passes a result from its engine to the client, and ends the query if either of them stops making progress.

use std::time::Duration;

use bytes::Bytes;
use quantity::show_duration;
use query_wire::{QueryError, QueryErrorKind};
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::time::{Instant, sleep, timeout};

use crate::query::engine_process::ResultPiece;

/// The unit of progress. The client gets pieces of at most this size, so that a slow one does not look stalled.
const PROGRESS_BYTES: usize = 64 << 10;

/// A client that reads nothing for this long loses its engine if another query needs one. Socket buffers hide reads
/// until about a megabyte is free, so a shorter timeout would hit clients that are only slow.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Streams `pieces` to the client until they end. Fails if the engine needs longer than `progress_timeout` for the next
/// [`PROGRESS_BYTES`]; time spent waiting for the client does not count. `has_waiters` says whether another query needs
/// the engine.
pub(super) async fn stream(
    mut pieces: Receiver<ResultPiece>,
    client: &Sender<ResultPiece>,
    progress_timeout: Duration,
    has_waiters: impl Fn() -> bool,
) -> Result<(), QueryError> {
    let mut waited = Duration::ZERO;
    let mut sent_bytes = 0;
    loop {
        let asked_at = Instant::now();
        let next = timeout(progress_timeout.saturating_sub(waited), pieces.recv()).await;
        let Some(mut piece) = next.map_err(|_| timeout_error(progress_timeout))?.unwrap_or(Ok(None))? else {
            return Ok(());
        };
        waited += asked_at.elapsed();
        sent_bytes += piece.len();
        if sent_bytes >= PROGRESS_BYTES {
            waited = Duration::ZERO;
            sent_bytes = 0;
        }
        while !piece.is_empty() {
            send(client, piece.split_to(piece.len().min(PROGRESS_BYTES)), &has_waiters).await?;
        }
    }
}

async fn send(
    client: &Sender<ResultPiece>,
    bytes: Bytes,
    has_waiters: &impl Fn() -> bool,
) -> Result<(), QueryError> {
    tokio::select! {
        biased;
        slot = client.reserve() => {
            // The pool cancels the query of a client that has disconnected.
            let Ok(slot) = slot else { return std::future::pending().await };
            slot.send(Ok(Some(bytes)));
            Ok(())
        }
        error = stalled(has_waiters) => Err(error.hint("write the result to a file, and read it from there")),
    }
}

/// Waits until a client that makes no progress from now on must give way to other queries.
pub(super) async fn stalled(has_waiters: &impl Fn() -> bool) -> QueryError {
    sleep(STALL_TIMEOUT).await;
    while !has_waiters() {
        sleep(POLL_INTERVAL).await;
    }
    let stalled_for = show_duration(STALL_TIMEOUT);
    let message = format!("the client read nothing for {stalled_for} while other queries were waiting");
    QueryError::new(QueryErrorKind::Busy, message)
}

/// Collects a whole result. Fails if it has more than `bytes_max`.
pub(super) async fn collect(
    mut pieces: Receiver<ResultPiece>,
    bytes_max: usize,
) -> Result<Bytes, QueryError> {
    let mut result = Vec::new();
    while let Some(piece) = pieces.recv().await.unwrap_or(Ok(None))? {
        if result.len() + piece.len() > bytes_max {
            return Err(QueryError::new(QueryErrorKind::Memory, "the result is too large to buffer"));
        }
        result.extend_from_slice(&piece);
    }
    Ok(result.into())
}

pub(super) fn timeout_error(limit: Duration) -> QueryError {
    let message = format!(
        "the query exceeded the time limit of {}, which includes sending the result",
        show_duration(limit)
    );
    let hint = if limit < sealer::Objects::KEPT_FOR {
        "select fewer rows, or raise the server's --query-time"
    } else {
        "split the query into ranges of _record"
    };
    QueryError::new(QueryErrorKind::Time, message).hint(hint)
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::channel;
    use tokio::time::sleep;

    use super::*;

    /// Simulates an engine that produces 100 pieces of `bytes`, and a client. Each pauses for its number of seconds
    /// before a piece. Returns the seconds and the kind of the error, or the bytes that the client has got.
    async fn deliver(
        bytes: usize,
        [engine_pause, client_pause]: [u64; 2],
        others_wait_after: u64,
    ) -> Result<usize, (u64, QueryErrorKind)> {
        let (engine, pieces) = channel(1);
        let (client, mut received) = channel::<ResultPiece>(1);
        tokio::spawn(async move {
            for _ in 0..100 {
                sleep(Duration::from_secs(engine_pause)).await;
                let _may_have_failed = engine.send(Ok(Some(vec![0; bytes].into()))).await;
            }
        });
        let reader = tokio::spawn(async move {
            let mut total = 0;
            while let Some(piece) = received.recv().await {
                total += piece.unwrap().unwrap().len();
                sleep(Duration::from_secs(client_pause)).await;
            }
            total
        });
        let started_at = Instant::now();
        let seconds = || started_at.elapsed().as_secs();
        let result =
            stream(pieces, &client, Duration::from_secs(30), || seconds() >= others_wait_after).await;
        result.map_err(|error| (seconds(), error.cause))?;
        drop(client);
        Ok(reader.await.unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_that_keeps_flowing_outlasts_the_timeout_while_others_wait() {
        assert_eq!(deliver(100_000, [29, 0], 0).await, Ok(10_000_000));
        assert_eq!(deliver(500_000, [0, 4], 0).await, Ok(50_000_000));
    }

    #[tokio::test(start_paused = true)]
    async fn an_engine_that_produces_little_or_nothing_times_out() {
        assert_eq!(deliver(100_000, [31, 0], 0).await, Err((30, QueryErrorKind::Time)));
        assert_eq!(deliver(100, [7, 0], 0).await, Err((30, QueryErrorKind::Time)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_client_keeps_its_engine_until_others_wait() {
        assert_eq!(deliver(100, [0, 60], u64::MAX).await, Ok(10_000));
        assert_eq!(deliver(100, [0, 60], 0).await, Err((5, QueryErrorKind::Busy)));
        assert_eq!(deliver(100, [0, 60], 40).await, Err((40, QueryErrorKind::Busy)));
    }
}
