//! Linux's own calls.

mod files;
mod process;

pub(super) struct Linux;
