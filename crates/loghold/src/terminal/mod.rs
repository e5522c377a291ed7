//! What the person at the terminal sees and is asked.

pub(crate) mod asker;
pub(crate) mod confirm;
pub(crate) mod logs;
pub(crate) mod notes;
pub(crate) mod output;
pub(crate) mod progress;
