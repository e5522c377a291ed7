//! Recovery of a named stream whose log and table have different histories, or have lost data.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`alignment`] | when a log is compared with its table, and who waits for that |
//! | [`join`] | the routine that joins two histories, built on [`history`], [`catch_up`] and [`remainder`] |
//! | [`identity`], [`divergence`], [`content`], [`conflicts`], [`sources`], [`planned`] | which records of a remainder are copied, and in which appends |
//! | [`legacy`] | completes what earlier versions left half done |
//! | [`lost_timeline`], [`loss`] | damage to the log or the store |

pub(super) mod alignment;
mod catch_up;
mod conflicts;
mod content;
mod divergence;
mod history;
mod identity;
mod join;
mod legacy;
pub(crate) mod loss;
mod lost_timeline;
mod planned;
mod remainder;
mod shortened;
mod sources;
