//! The broker side of the Kafka wire protocol. The crate is pure: it only encodes and decodes.
//!
//! | Types | Purpose |
//! |---|---|
//! | [`Api`], [`Header`] | API keys, their supported versions, and the request header |
//! | [`Request`], [`Response`] | the fields of each API that a single broker needs |
//! | [`Batch`], [`BatchWriter`] | decoding produced record batches, and encoding fetched ones |
//! | [`Code`], [`Refusal`] | error codes and messages |
//!
//! Only non-flexible versions (without tagged fields) are supported, which all current clients accept. The exception is
//! `Metadata` v9, without which clients ignore leader epochs. Lengths and counts from the wire are checked against the
//! remaining input before any memory is allocated for them.

mod api;
mod batch;
mod codec;
mod fetch;
mod read;
mod refusal;
mod request;
mod response;
mod subscription;
#[cfg(test)]
mod tests;
mod write;

pub use api::{Api, Header};
pub use batch::{Batch, BatchWriter, Producer, Record, Records};
pub use fetch::{Fetching, Question, Wanted};
pub use refusal::{Code, Refusal};
pub use request::{Alteration, Committing, Joining, Member, NewTopic, Operation, Request, Resource};
pub use response::{
    CommittedOffset, Config, Described, DescribedMember, EpochEndOffset, Fetched, FetchedTopic,
    JoinGroupMember, Joined, Listed, ListedOffset, Node, Response,
};
pub use subscription::{CONSUMER, subscribed_topics};

/// A value per partition, grouped by topic: `(topic name, [(partition index, value)])`.
pub type Topics<T> = Vec<(String, Vec<(i32, T)>)>;

/// A result whose error is a Kafka error code with a message.
pub type Outcome<T> = Result<T, Refusal>;
