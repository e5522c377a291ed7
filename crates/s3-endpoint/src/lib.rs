//! Serves object stores over the read-only subset of the S3 protocol that query engines use: objects, byte ranges and
//! listings.
//!
//! ```no_run
//! # async fn serve() -> std::io::Result<()> {
//! use std::sync::Arc;
//!
//! use object_store::local::LocalFileSystem;
//! use s3_endpoint::{Bucket, Endpoint};
//!
//! let files = Arc::new(LocalFileSystem::new_with_prefix("/srv/data")?);
//! let endpoint = Endpoint::new([("data".to_owned(), Bucket::new(files))]);
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:9000").await?;
//! endpoint.serve(listener, std::future::pending()).await;
//! # Ok(())
//! # }
//! ```
//!
//! Only the given buckets can be read. With [`Keys`], requests need authentication by an AWS signature. Without keys,
//! anyone who reaches the address can read, but the `Host` header must name this machine, which prevents DNS
//! rebinding by a web page.

mod answer;
mod bucket;
mod endpoint;
mod keys;
mod lister;
mod listing;
mod objects;
mod other_service;
mod page_files;
mod pages;
mod request;

pub use answer::{Answers, Body, whole};
pub use bucket::{Bucket, LISTS};
pub use endpoint::{Endpoint, Gate, Route};
pub use keys::{Keys, Proxy};
pub use lister::{Lister, Walk, Walked, WholeFolder, is_token_of_a_walk};
pub use page_files::Room;
pub use pages::Others;
