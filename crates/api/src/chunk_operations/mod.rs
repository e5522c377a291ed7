//! Operations on the data manager. A command runs an operation in its own process, or sends it to the server that has
//! the data manager open.

pub mod acquire_lease;
pub mod apply;
pub mod assign;
pub mod bundle;
pub mod client;
pub mod context;
pub(crate) mod download;
pub mod file_list;
pub(crate) mod files;
pub mod find;
pub mod get;
pub mod inspect;
pub mod join;
pub mod lease;
pub(crate) mod ls;
pub mod operation;
pub mod parameters;
pub mod pending_downloads;
pub(crate) mod rm;
pub mod scan;
pub mod selection;
pub mod status;
pub mod store_dir;
pub mod verify;
pub(crate) mod wait;
pub mod why;
