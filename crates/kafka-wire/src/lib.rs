//! Kafka's protocol as a broker needs it. Everything here is pure: bytes go in, and values come out.
//!
//! | Where | What |
//! |---|---|
//! | [`Api`], [`Header`] | the kinds of requests with the versions that are offered, and the beginning of a request |
//! | [`Request`], [`Response`] | the fields of each kind that a single broker needs |
//! | [`Batch`], [`BatchWriter`] | the records that a producer sends, and those that a consumer gets |
//! | [`Code`], [`Refusal`] | why a request is refused |
//!
//! Only versions without tagged fields are offered, and all current clients accept these. The exception is `Metadata` 9, without which
//! clients ignore leader epochs. No length or count from the wire
//! reserves memory before it is checked against the bytes that are there.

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
    Config, Described, DescribedMember, Fetched, FetchedTopic, Joined, Listed, Node, Response,
};
pub use subscription::{CONSUMER, subscribed_topics};

/// A value for each partition of some topics, with the name of the topic and the number of the partition.
pub type Topics<T> = Vec<(String, Vec<(i32, T)>)>;

/// A value, or why there is none.
pub type Outcome<T> = Result<T, Refusal>;
