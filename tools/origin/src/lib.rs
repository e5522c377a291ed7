//! An HTTP/1.1 file server for tests, with fault injection. It only listens on loopback, and supports neither TLS nor
//! uploads.
//!
//! ```
//! # async fn example() -> std::io::Result<()> {
//! use origin::{Content, Fault, Origin, Plan, Site};
//!
//! let site = Site::new().file("chunk/blocks.parquet", Content::Generated { seed: 7, len: 1 << 20 });
//! let origin = Origin::start(site).await?;
//! origin.set_fault("chunk/", Plan::first(2, Fault::Reset { after: 1000 }));
//! let url = origin.url("chunk/blocks.parquet");
//! // ... fetch `url`; the third request for the path gets a correct response ...
//! assert_eq!(origin.log().len(), 0);
//! # Ok(())
//! # }
//! ```

mod connection;
mod content;
mod fault;
mod injection;
mod link;
mod listing;
mod log;
mod origin;
mod player;
mod request;
mod response;
mod rules;
mod script;
mod site;
mod state;

pub use content::{Content, generate};
pub use fault::{Fault, Plan, RetryAfter, When};
pub use link::Link;
pub use log::LogEntry;
pub use origin::Origin;
pub use site::Site;
