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

mod bucket;
mod endpoint;
mod keys;
mod lister;
mod listing;
mod listing_cache;
mod objects;
mod other_service;
mod page_files;
mod request;
mod response;

pub use bucket::{Bucket, PEER_LISTINGS_PREFIX};
pub use endpoint::{Authorizer, Endpoint, Route};
pub use keys::{Keys, Proxy};
pub use lister::{Lister, Paginator, Walk, WholeFolder, is_paginator_token};
pub use listing_cache::PeerListings;
pub use page_files::DiskQuota;
pub use response::{Body, ResponseCounters, full_body};
