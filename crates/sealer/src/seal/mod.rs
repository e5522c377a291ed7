//! Sealing: builds chunks from the records of a log, and publishes them in the store.
//!
//! Start at `sealer`, which has the loop. A step uses `resume_point`, `boundary_finder`, `chunk_builder` and
//! `publishing`, in that order.

pub(crate) mod boundary_finder;
pub(crate) mod chunk_builder;
pub(crate) mod continuation;
pub(crate) mod encoding;
pub(crate) mod next_chunk;
pub(crate) mod pinning;
pub(crate) mod publishing;
pub(crate) mod resume_point;
pub(crate) mod sealer;
pub(crate) mod why;
