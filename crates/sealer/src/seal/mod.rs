//! Sealing: builds chunks from the final records of a log, and publishes them in the store.

pub(crate) mod ahead;
pub(crate) mod async_sealer;
pub(crate) mod continuation;
pub(crate) mod encoding;
pub(crate) mod pinning;
pub(crate) mod publishing;
pub(crate) mod resume_point;
pub(crate) mod scout;
pub(crate) mod sealer;
pub(crate) mod sealing;
pub(crate) mod why;
