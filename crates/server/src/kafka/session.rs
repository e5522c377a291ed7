//! `Session`: authenticates the client of one connection, and dispatches its requests to their handlers.

use std::sync::Arc;

use budget::Reservation;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kafka_wire::{ApiKey, BrokerAddress, ErrorCode, KafkaResult, Request, RequestHeader, Response, TopicId};

use crate::auth::permissions::{Permissions, Scope};
use crate::kafka::broker::{Caller, busy_error, random};
use crate::kafka::fetch_cache::FetchCache;
use crate::kafka::{
    consumer_heartbeat, delete_records, fetch, groups, list_offsets, offsets, produce, topics,
};
use crate::limits::reserved_bytes::UNRESERVED_BYTES_MAX;

/// Larger Fetch requests do not long-poll, because they would hold their memory while they wait.
const LONG_POLL_REQUEST_BYTES_MAX: usize = 512 << 10;

/// The APIs with large responses that may be handled twice. If such a response finds no memory, it is dropped, and built
/// again once the memory is reserved.
const LISTING_APIS: [ApiKey; 8] = [
    ApiKey::Metadata,
    ApiKey::DescribeConfigs,
    ApiKey::ListOffsets,
    ApiKey::OffsetFetch,
    ApiKey::ListGroups,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeLogDirs,
];

const NO_TRANSACTIONS: &str = "transactions are not supported: remove transactional.id";
const NO_TOKEN: &str = "this server requires a valid token as the SASL/PLAIN password";

/// A pending response. Only responses to Produce requests are not ready immediately.
pub(super) type PendingResponse = BoxFuture<'static, EncodedResponse>;

/// A response that is ready to be written to the socket.
pub(super) struct EncodedResponse {
    pub(super) bytes: Vec<u8>,
    /// Whether to close the connection after this response.
    pub(super) is_last: bool,
    /// Accounts for the response's memory until it has been sent.
    pub(super) reservation: Reservation,
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) caller: Caller,
    /// The client's token. It is checked again for every request and response, because a reload may revoke it.
    token: Option<String>,
    /// After `SaslHandshake` v0, the next frame is a raw SASL message without a Kafka request header.
    expects_raw_sasl: bool,
    /// Whether the last response was large enough to need a memory reservation.
    pub(super) last_response_was_large: bool,
    fetch_cache: FetchCache,
}

impl Session {
    pub(super) fn new(caller: Caller) -> Session {
        Session {
            caller,
            token: None,
            expects_raw_sasl: false,
            last_response_was_large: false,
            fetch_cache: FetchCache::default(),
        }
    }

    /// Returns `None` if the client still has to authenticate.
    pub(super) fn permissions(&self) -> Option<Arc<Permissions>> {
        match &self.caller.broker.server.credentials.tokens {
            Some(tokens) => tokens.permissions_of(self.token.as_ref()?),
            None => Some(Permissions::all()),
        }
    }

    /// Handles one request. Returns the pending response, and whether to stop reading requests. On error, the
    /// connection is closed without a response, because the protocol has none for such errors.
    pub(super) async fn handle(
        &mut self,
        request: Bytes,
        request_memory: Reservation,
    ) -> KafkaResult<(PendingResponse, bool)> {
        let respond = |bytes, is_last, reservation| {
            Ok((ready(EncodedResponse { bytes, is_last, reservation }).boxed(), is_last))
        };

        self.last_response_was_large = false;
        if std::mem::take(&mut self.expects_raw_sasl) {
            self.authenticate(&request)?;
            return respond(vec![0; 4], false, Reservation::default());
        }

        let (header, body) = RequestHeader::decode(request)?;
        let RequestHeader { correlation_id: correlation, version, .. } = header;
        self.caller.client_id.clone_from(&header.client_id);
        let api = match header.api() {
            // A client first tries its newest `ApiVersions` version. The v0 error response tells it which versions are
            // supported.
            Err(error) if header.key == ApiKey::ApiVersions as i16 => {
                return respond(
                    Response::ApiVersions(Err(error)).encode(correlation, 0),
                    false,
                    Reservation::default(),
                );
            }
            api => api?,
        };

        let needs_token =
            !matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        if needs_token {
            self.caller.sender.permissions = self
                .permissions()
                .ok_or_else(|| ErrorCode::SaslAuthenticationFailed.with_message(NO_TOKEN))?;
        }

        let len = body.len();
        let mut memory = Reservation::default();
        let listing_body = LISTING_APIS.contains(&api).then(|| body.clone());
        let response = match Request::decode(api, version, body)? {
            Request::Produce { acks, batches } => {
                return Ok(produce::produce(&self.caller, &header, acks, batches, request_memory, len).await);
            }
            Request::Fetch(mut request) => {
                if len > LONG_POLL_REQUEST_BYTES_MAX {
                    request.max_wait_ms = 0;
                }
                Response::Fetch(fetch::fetch(&self.caller, &mut self.fetch_cache, request, &mut memory).await)
            }
            // Release the request's memory reservation before waiting for the other members of the consumer group. The
            // group's state has its own reservation.
            request @ (Request::JoinGroup(_) | Request::SyncGroup { .. }) => {
                drop(request_memory);
                Box::pin(dispatch(&self.caller, request)).await?
            }
            Request::SaslHandshake { mechanism } => {
                let message = format!("the SASL mechanism {mechanism:?} is not supported: use PLAIN");
                self.expects_raw_sasl = mechanism == "PLAIN" && version == 0;
                Response::SaslHandshake(if mechanism == "PLAIN" {
                    Ok(())
                } else {
                    Err(self.caller.log_error(ErrorCode::UnsupportedSaslMechanism.with_message(message)))
                })
            }
            Request::SaslAuthenticate { message } => Response::SaslAuthenticate(
                self.authenticate(&message).map_err(|error| self.caller.log_error(error)),
            ),
            request => Box::pin(dispatch(&self.caller, request)).await?,
        };

        let is_last =
            matches!(response, Response::SaslHandshake(Err(_)) | Response::SaslAuthenticate(Err(_)));
        let mut bytes = response.encode(correlation, version);
        drop(response);
        let pool = &self.caller.broker.server.budget.responses;
        if let Some(body) = listing_body {
            while !pool.try_grow(&mut memory, reserved_bytes(&bytes)) {
                let needed = std::mem::take(&mut bytes).len();
                memory = Reservation::default();
                pool.grow(&mut memory, needed).await.map_err(busy_error)?;
                let request = Request::decode(api, version, body.clone())?;
                bytes = Box::pin(dispatch(&self.caller, request)).await?.encode(correlation, version);
            }
        }

        // Check the token again: a fetch or a join may have waited for long, and must not return data that arrived
        // after a revocation.
        if needs_token && self.permissions().as_ref() != Some(&self.caller.sender.permissions) {
            return Err(ErrorCode::SaslAuthenticationFailed
                .with_message("a reload removed or changed the token while the request was waiting"));
        }

        self.last_response_was_large = reserved_bytes(&bytes) > 0;
        memory.shrink(reserved_bytes(&bytes));
        pool.grow_or_reject(&mut memory, reserved_bytes(&bytes)).map_err(busy_error)?;
        respond(bytes, is_last, memory)
    }

    /// Authenticates with a SASL PLAIN message: an authorization id, a user name and a password, separated by zero
    /// bytes. Only the password is used, as the token. A server without tokens accepts any password.
    fn authenticate(&mut self, message: &[u8]) -> KafkaResult<()> {
        self.token = message
            .splitn(3, |byte| *byte == 0)
            .nth(2)
            .and_then(|password| String::from_utf8(password.to_vec()).ok());
        if self.permissions().is_none() {
            return Err(ErrorCode::SaslAuthenticationFailed
                .with_message("the password is not one of the server's tokens"));
        }
        Ok(())
    }
}

/// Returns how much memory an encoded response has to reserve.
fn reserved_bytes(response: &[u8]) -> usize {
    if response.len() > UNRESERVED_BYTES_MAX { response.len() } else { 0 }
}

/// Dispatches the requests that need neither session state nor a memory reservation.
async fn dispatch(caller: &Caller, request: Request) -> KafkaResult<Response> {
    let no_transactions =
        || caller.log_error(ErrorCode::TransactionalIdAuthorizationFailed.with_message(NO_TRANSACTIONS));
    Ok(match request {
        Request::ApiVersions => Response::ApiVersions(Ok(())),
        Request::Metadata { topics, ids, allow_auto_create } => {
            metadata(caller, topics, ids, allow_auto_create).await
        }
        Request::DescribeCluster { is_for_brokers } => Response::DescribeCluster(if is_for_brokers {
            Ok(advertised_address(caller))
        } else {
            Err(ErrorCode::MismatchedEndpointType.with_message("this endpoint is a broker"))
        }),
        Request::CreateTopics { topics, is_dry_run } => {
            Response::CreateTopics(topics::create(caller, topics, is_dry_run).await)
        }
        Request::CreatePartitions { topics, is_dry_run } => {
            Response::CreatePartitions(topics::add_partitions(caller, topics, is_dry_run).await)
        }
        Request::DeleteTopics { topics } => Response::DeleteTopics(topics::delete(caller, topics).await),
        Request::DeleteRecords { offsets } => {
            Response::DeleteRecords(delete_records::delete(caller, offsets).await)
        }
        Request::DescribeConfigs { resources } => {
            Response::DescribeConfigs(topics::describe_configs(caller, resources))
        }
        Request::AlterConfigs { resources, is_incremental, is_dry_run } => {
            Response::AlterConfigs(topics::alter_configs(caller, resources, is_incremental, is_dry_run).await)
        }
        Request::OffsetForLeaderEpoch { epochs } => Response::OffsetForLeaderEpoch(
            caller.run_blocking(move |caller| list_offsets::epoch_end_offsets(caller, &epochs)).await,
        ),
        Request::OffsetDelete { group, topics } => {
            Response::OffsetDelete(offsets::delete(caller, &group, topics).await)
        }
        Request::InitProducerId { is_transactional: true } => {
            Response::InitProducerId(Err(no_transactions()))
        }
        Request::InitProducerId { is_transactional: false } => {
            let allowed = caller.authorize(Scope::Append, ErrorCode::ClusterAuthorizationFailed);
            Response::InitProducerId(allowed.map(|()| (random() >> 1).cast_signed()))
        }
        Request::ListOffsets { timestamps: times } => Response::ListOffsets(
            caller.run_blocking(move |caller| list_offsets::list_offsets(caller, &times)).await,
        ),
        Request::FindCoordinator { is_for_transaction } => Response::FindCoordinator(if is_for_transaction {
            Err(no_transactions())
        } else {
            Ok(advertised_address(caller))
        }),
        Request::JoinGroup(request) => Response::JoinGroup(groups::join(caller, request).await),
        Request::SyncGroup { member, assignments } => {
            Response::SyncGroup(groups::sync(caller, &member, assignments).await)
        }
        Request::Heartbeat(member) => Response::Heartbeat(groups::heartbeat(caller, &member)),
        Request::LeaveGroup { group, members } => {
            Response::LeaveGroup(groups::leave(caller, &group, members).await)
        }
        Request::OffsetCommit { member, offsets } => {
            Response::OffsetCommit(offsets::commit(caller, &member, offsets).await)
        }
        Request::OffsetFetch { group, topics } => {
            caller.run_blocking(move |caller| offsets::fetch_committed(caller, &group, topics)).await
        }
        Request::ListGroups { states, types } => Response::ListGroups(
            caller.run_blocking(move |caller| groups::list(caller, &states, &types)).await,
        ),
        Request::ConsumerGroupHeartbeat(request) => {
            Response::ConsumerGroupHeartbeat(consumer_heartbeat::heartbeat(caller, request).await)
        }
        Request::ConsumerGroupDescribe { groups } => {
            Response::ConsumerGroupDescribe(consumer_heartbeat::describe(caller, groups))
        }
        Request::DescribeLogDirs { topics } => Response::DescribeLogDirs(
            caller.run_blocking(|caller| topics::partition_sizes(caller, topics)).await,
        ),
        Request::DescribeGroups { groups } => {
            Response::DescribeGroups(caller.run_blocking(|caller| groups::describe(caller, groups)).await)
        }
        Request::DeleteGroups { groups } => Response::DeleteGroups(groups::delete(caller, groups).await),
        Request::Produce { .. }
        | Request::Fetch(_)
        | Request::SaslHandshake { .. }
        | Request::SaslAuthenticate { .. } => {
            return Err(
                ErrorCode::Unknown.with_message("internal error: this request reached the wrong handler")
            );
        }
    })
}

async fn metadata(
    caller: &Caller,
    mut names: Option<Vec<String>>,
    ids: Vec<TopicId>,
    may_create: bool,
) -> Response {
    let (by_id, unknown_ids) = topics::names_of(caller, ids);
    if let Some(names) = &mut names {
        names.extend(by_id);
    }
    let topics = topics::metadata(caller, names, may_create).await;
    Response::Metadata { node: advertised_address(caller), topics, unknown_ids }
}

/// Returns the broker address to advertise to the client.
fn advertised_address(caller: &Caller) -> BrokerAddress {
    match &caller.broker.server.current().config.kafka.advertised {
        Some(advertised) => {
            BrokerAddress { host: advertised.host.trim_matches(['[', ']']).to_owned(), port: advertised.port }
        }
        None => caller.broker_address.clone(),
    }
}
