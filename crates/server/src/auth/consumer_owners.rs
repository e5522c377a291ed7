//! A consumer or a Kafka group belongs to the name of the first token that uses it. Other tokens need the scope
//! `administer` to move it.

use streams::{NamedStream, SetOwner, Streams, Target, is_group_consumer};

use crate::auth::permissions::{Permissions, Scope};

/// Fails with a message if a consumer belongs to another name. `stream` is `None` for a member that joins a group. Does
/// not block.
pub(crate) fn ensure_not_owned(
    permissions: &Permissions,
    streams: &Streams,
    stream: Option<&NamedStream>,
    consumer: &str,
) -> Result<(), String> {
    let Some(name) = permissions.token_name().filter(|_| !permissions.allows_all(Scope::Administer)) else {
        return Ok(());
    };
    // A group that is new in a stream may have an owner in another one.
    let is_known = stream.is_some_and(|stream| stream.owner_of(consumer).is_some());
    let candidates = if is_known || !is_group_consumer(consumer) {
        Vec::from_iter(stream.cloned())
    } else {
        streams.named()
    };
    let is_foreign = |stream: &&NamedStream| {
        stream.owner_of(consumer).is_some_and(|owner| owner != name)
            && !permissions.allows(Scope::Administer, stream.name())
    };
    let Some(foreign) = candidates.iter().find(is_foreign) else { return Ok(()) };
    let stream = if permissions.can_see(foreign.name()) { foreign.name() } else { "STREAM" };
    Err(format!(
        "a token of another name uses the consumer {consumer}: choose another name for yours. An administrator hands it \
         over with DELETE /v1/streams/{stream}/consumers/{consumer}/owner"
    ))
}

/// Makes the token the owner of a consumer that has none. An administrator who only sets a position does so for somebody else.
pub(crate) async fn claim(
    permissions: &Permissions,
    streams: &Streams,
    stream: &NamedStream,
    consumer: &str,
    is_reading: bool,
) {
    if let Some(name) = permissions.token_name()
        && (is_reading || !permissions.allows(Scope::Administer, stream.name()))
        && stream.owner_of(consumer).is_none()
    {
        // Consumers must go on with a full disk, or on a fenced server. Their next request tries again.
        let _retried = streams
            .change(Target::Stream(stream), SetOwner(consumer.to_owned(), Some(name.to_owned())))
            .await;
    }
}
