//! `SessionMemory`: reserves what one connection's state machine holds.
//!
//! What a client can keep while it is idle has a pool of its own, so it cannot starve appends or queries.

use budget::{Budget, PoolExhaustedError, Reservation};
use query_wire::{QueryError, QueryErrorKind};

use crate::server::limits::reserved_bytes::UNRESERVED_BYTES_MAX;
use crate::server::limits::timeouts::UNRESERVED_PREFIX_BYTES;

/// A large message exists as input, in decoded form, and as a query.
const MESSAGE_COPIES: usize = 3;

/// The input buffer for the start of a large message, before its memory is reserved.
const PREFIX_BUFFER_BYTES: usize = 4 * UNRESERVED_PREFIX_BYTES;

/// The output buffers for ordinary rows, which are part of their query's reservation.
const OUTPUT_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct SessionMemory {
    /// For prepared statements, portals and settings.
    state: Reservation,
    /// For a large message, until it has been handled.
    message: Reservation,
    /// For a large row, until it has been sent.
    row: Reservation,
}

impl SessionMemory {
    /// Reserves the state of a connection that waits for input, and releases all else but the memory for the incomplete
    /// message, which has `message_bytes`.
    pub(super) fn reserve_state(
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
        self.state.shrink(bytes);
        if budget.statements.try_grow(&mut self.state, bytes) {
            return Ok(());
        }
        let message = "prepared statements and half-read results take all memory that there is for them";
        Err(QueryError::new(QueryErrorKind::Memory, message)
            .hint("close statements and cursors that are no longer needed, or raise --memory"))
    }

    pub(super) async fn reserve_message(&mut self, budget: &Budget, bytes: usize) -> Result<(), QueryError> {
        budget.bodies.grow(&mut self.message, MESSAGE_COPIES * bytes).await.map_err(exhausted_error)
    }

    /// Reserves what has been added since the last input, which is mostly an incomplete row. Does not wait, because the
    /// query's own reservation is in the same pool.
    pub(super) fn reserve_row(&mut self, budget: &Budget, held_bytes: usize) -> Result<(), QueryError> {
        let bytes = held_bytes.saturating_sub(self.state.bytes() + self.message.bytes() + OUTPUT_BYTES);
        self.row.shrink(bytes);
        budget.responses.grow_or_reject(&mut self.row, bytes).map_err(|_| {
            QueryError::new(QueryErrorKind::Memory, "a row of the result needs more memory than is free")
                .hint("select fewer or smaller values, or raise --memory")
        })
    }
}

pub(super) fn is_large(message_bytes: usize) -> bool {
    message_bytes > UNRESERVED_BYTES_MAX
}

fn exhausted_error(error: PoolExhaustedError) -> QueryError {
    QueryError::new(QueryErrorKind::Memory, error.to_string())
}
