//! Operations on the hold (chunk cache). A command runs an operation in its own process, or sends it to the server that
//! has the hold open.

pub(crate) mod acquire_lease;
pub(crate) mod apply;
pub(crate) mod assign;
pub(crate) mod bundle;
pub(crate) mod client;
pub(crate) mod context;
pub(crate) mod download;
pub(crate) mod file_list;
pub(crate) mod files;
pub(crate) mod find;
pub(crate) mod get;
pub(crate) mod inspect;
pub(crate) mod join;
pub(crate) mod lease;
pub(crate) mod ls;
pub(crate) mod operation;
pub(crate) mod parameters;
pub(crate) mod pending_downloads;
pub(crate) mod rm;
pub(crate) mod scan;
pub(crate) mod selection;
pub(crate) mod status;
pub(crate) mod store_dir;
pub(crate) mod verify;
pub(crate) mod wait;
pub(crate) mod why;
