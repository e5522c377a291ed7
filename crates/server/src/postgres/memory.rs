//! `SessionMemory`: reserves what one connection's state machine holds.
//!
//! What a client can keep while it is idle has a pool of its own, so it cannot starve appends or queries. No token can
//! fill that pool: the more it holds, the more it must leave free. So the error goes to a token that holds much, and
//! within a token first to its largest connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use budget::{Budget, MemoryPool, PoolExhaustedError, Reservation};
use query_wire::{QueryError, QueryErrorKind};

use crate::limits::reserved_bytes::UNRESERVED_BYTES_MAX;
use crate::limits::timeouts::UNRESERVED_PREFIX_BYTES;

/// A large message exists as input, in decoded form, and as a query.
const MESSAGE_COPIES: usize = 3;

/// The input buffer for the start of a large message, before its memory is reserved.
const PREFIX_BUFFER_BYTES: usize = 4 * UNRESERVED_PREFIX_BYTES;

/// The output buffers for ordinary rows, which are part of their query's reservation.
const OUTPUT_BYTES: usize = 256 << 10;

/// A token may hold this many times what it leaves free.
const SHARE_RATIO: usize = 3;

pub(super) struct SessionMemory {
    /// For prepared statements, portals and settings.
    statements: Reservation,
    /// For the rows of suspended portals that the state machine has and the client has not fetched.
    results: Reservation,
    /// The sum of those two reservations over all connections with this one's token.
    token_bytes: Arc<AtomicUsize>,
    /// For a large message, until it has been handled.
    message: Reservation,
    /// For a large row, until it has been sent.
    row: Reservation,
}

impl SessionMemory {
    pub(super) fn new(token_bytes: Arc<AtomicUsize>) -> SessionMemory {
        SessionMemory {
            statements: Reservation::default(),
            results: Reservation::default(),
            token_bytes,
            message: Reservation::default(),
            row: Reservation::default(),
        }
    }

    /// Reserves the state of a connection that waits for input, apart from its half-read results. Releases the memory
    /// for rows and messages, except for the incomplete message, which has `message_bytes`.
    pub(super) fn reserve_statements(
        &mut self,
        budget: &Budget,
        held_bytes: usize,
        message_bytes: usize,
    ) -> Result<(), QueryError> {
        self.row = Reservation::default();
        self.message.shrink(if is_large(message_bytes) { MESSAGE_COPIES * message_bytes } else { 0 });
        let input_bytes = self.message.bytes().max(if is_large(message_bytes) {
            PREFIX_BUFFER_BYTES
        } else {
            message_bytes
        });
        let bytes = held_bytes.saturating_sub(input_bytes + UNRESERVED_BYTES_MAX);
        let pool = &budget.statements;
        // The last quarter of the pool is for half-read results.
        if resize(&mut self.statements, bytes, &self.token_bytes, pool, pool.capacity_bytes() / 4) {
            return Ok(());
        }
        let message = "prepared statements exceed this client's memory quota";
        Err(QueryError::new(QueryErrorKind::Memory, message)
            .hint("close statements and cursors that are no longer needed, or raise --memory"))
    }

    /// Reserves what the state machine of a connection that waits for input has of its half-read results.
    pub(super) fn reserve_results(&mut self, budget: &Budget, bytes: usize) -> Result<(), QueryError> {
        if resize(&mut self.results, bytes, &self.token_bytes, &budget.statements, 0) {
            return Ok(());
        }
        let message = "the rest of this result was discarded, because partly read results exceed this \
                       client's memory quota";
        Err(QueryError::new(QueryErrorKind::Memory, message)
            .hint("close cursors that are no longer needed, read the result in one piece, or raise --memory"))
    }

    pub(super) async fn reserve_message(
        &mut self,
        pool: &MemoryPool,
        bytes: usize,
    ) -> Result<(), QueryError> {
        pool.grow(&mut self.message, MESSAGE_COPIES * bytes).await.map_err(exhausted_error)
    }

    /// Reserves what has been added since the last input, which is mostly an incomplete row. Does not wait, because the
    /// query's own reservation is in the same pool.
    pub(super) fn reserve_row(&mut self, budget: &Budget, held_bytes: usize) -> Result<(), QueryError> {
        let bytes = held_bytes.saturating_sub(self.state_bytes() + self.message.bytes() + OUTPUT_BYTES);
        self.row.shrink(bytes);
        budget.responses.grow_or_reject(&mut self.row, bytes).map_err(|_| {
            QueryError::new(QueryErrorKind::Memory, "a row of the result needs more memory than is free")
                .hint("select fewer or smaller values, or raise --memory")
        })
    }

    fn state_bytes(&self) -> usize {
        self.statements.bytes() + self.results.bytes()
    }
}

impl Drop for SessionMemory {
    fn drop(&mut self) {
        self.token_bytes.fetch_sub(self.state_bytes(), Ordering::Relaxed);
    }
}

/// Resizes a reservation that counts in `token_bytes`. Returns false if its token would exceed its share of what the
/// pool has beyond `spare_bytes`.
fn resize(
    reservation: &mut Reservation,
    bytes: usize,
    token_bytes: &AtomicUsize,
    pool: &MemoryPool,
    spare_bytes: usize,
) -> bool {
    let before = reservation.bytes();
    if bytes <= before {
        reservation.shrink(bytes);
        token_bytes.fetch_sub(before - reservation.bytes(), Ordering::Relaxed);
        return true;
    }
    let more = bytes - before;
    let left_free = pool.capacity_bytes().saturating_sub(pool.reserved_bytes() + more + spare_bytes);
    // This reservation counts twice, so a large one leaves memory for the token's small ones.
    let held = token_bytes.load(Ordering::Relaxed) + more + bytes;
    let is_granted = held <= SHARE_RATIO * left_free && pool.try_grow(reservation, bytes);
    token_bytes.fetch_add(reservation.bytes() - before, Ordering::Relaxed);
    is_granted
}

pub(super) fn is_large(message_bytes: usize) -> bool {
    message_bytes > UNRESERVED_BYTES_MAX
}

fn exhausted_error(error: PoolExhaustedError) -> QueryError {
    QueryError::new(QueryErrorKind::Memory, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_at_its_share_leaves_room_for_its_own_results_and_for_other_tokens() {
        let budget = Budget::new(Budget::BYTES_MIN);
        let token = Arc::default();
        let mut holders = Vec::new();
        for bytes in [1 << 20, 100 << 10, 17 << 10] {
            holders.extend(std::iter::from_fn(|| {
                let mut memory = SessionMemory::new(Arc::clone(&token));
                memory.reserve_statements(&budget, bytes, 0).ok().map(|()| memory)
            }));
        }
        assert!(budget.statements.reserved_bytes() > budget.statements.capacity_bytes() / 2);
        holders[0].reserve_results(&budget, 256 << 10).unwrap();
        SessionMemory::new(Arc::default()).reserve_statements(&budget, 512 << 10, 0).unwrap();
        holders[0].reserve_statements(&budget, 0, 0).unwrap();
        holders.clear();
        assert_eq!((token.load(Ordering::Relaxed), budget.statements.reserved_bytes()), (0, 0));
    }
}
