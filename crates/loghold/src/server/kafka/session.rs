//! `Session`: authenticates the client of one connection, and dispatches its requests to their handlers.

use std::sync::Arc;

use budget::Share;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kafka_wire::{Api, Code, Header, Node, Outcome, Request, Response};

use crate::server::held::SHORT_BYTES_MAX;
use crate::server::kafka::broker::{Caller, busy, random};
use crate::server::kafka::watch::Watch;
use crate::server::kafka::{fetch, groups, offsets, positions, produce, topics};
use crate::server::rights::{Rights, Scope};

/// Larger Fetch requests do not long-poll, because they would hold their memory while they wait.
const WAITING_BYTES_MAX: usize = 512 << 10;

const NO_TRANSACTIONS: &str = "transactions are not offered: leave out transactional.id";
const NO_TOKEN: &str =
    "this daemon needs a token that it knows, as the password of SASL with the mechanism PLAIN";

/// A pending response. Only responses to Produce requests are not ready immediately.
pub(super) type Reply = BoxFuture<'static, EncodedResponse>;

/// A response that is ready to be written to the socket.
pub(super) struct EncodedResponse {
    pub(super) bytes: Vec<u8>,
    /// Whether to close the connection after this response.
    pub(super) is_last: bool,
    /// Accounts for the response's memory until it has been sent.
    pub(super) reservation: Share,
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) caller: Caller,
    /// The client's token. It is checked again for every request and response, because a reload may revoke it.
    token: Option<String>,
    /// After `SaslHandshake` v0, the next frame is a raw SASL message without a Kafka request header.
    awaits_bare_password: bool,
    /// Whether the last response was large enough to need a memory reservation.
    pub(super) has_long_reply: bool,
    watch: Watch,
}

impl Session {
    pub(super) fn new(caller: Caller) -> Session {
        Session {
            caller,
            token: None,
            awaits_bare_password: false,
            has_long_reply: false,
            watch: Watch::default(),
        }
    }

    /// Returns whether the client still has to authenticate.
    pub(super) fn is_stranger(&self) -> bool {
        self.rights().is_none()
    }

    fn rights(&self) -> Option<Arc<Rights>> {
        match &self.caller.broker.daemon.credentials.token {
            Some(tokens) => tokens.rights_of(self.token.as_ref()?),
            None => Some(Rights::all()),
        }
    }

    /// Handles one request. Returns the pending response, and whether to stop reading requests. On error, the
    /// connection is closed without a response, because the protocol has none for such errors.
    pub(super) async fn handle(&mut self, request: Bytes, request_memory: Share) -> Outcome<(Reply, bool)> {
        let respond = |bytes, is_last, reservation| {
            Ok((ready(EncodedResponse { bytes, is_last, reservation }).boxed(), is_last))
        };
        self.has_long_reply = false;
        if std::mem::take(&mut self.awaits_bare_password) {
            self.authenticate(&request)?;
            return respond(vec![0; 4], false, Share::default());
        }
        let (header, body) = Header::read(request)?;
        let Header { correlation, version, .. } = header;
        self.caller.client.clone_from(&header.client);
        let api = match header.api() {
            // A client first tries its newest `ApiVersions` version. The v0 error response tells it which versions are
            // supported.
            Err(error) if header.key == Api::ApiVersions as i16 => {
                return respond(
                    Response::ApiVersions(Err(error)).write(correlation, 0),
                    false,
                    Share::default(),
                );
            }
            api => api?,
        };
        let needs_token = !matches!(api, Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate);
        if needs_token {
            self.caller.sender.rights =
                self.rights().ok_or_else(|| Code::SaslAuthenticationFailed.because(NO_TOKEN))?;
        }
        let len = body.len();
        let mut memory = Share::default();
        let response = match Request::read(api, version, body)? {
            Request::Produce { acks, batches } => {
                return Ok(produce::produce(&self.caller, &header, acks, batches, request_memory, len).await);
            }
            Request::Fetch(mut request) => {
                if len > WAITING_BYTES_MAX {
                    request.wait_ms = 0;
                }
                Response::Fetch(fetch::fetch(&self.caller, &mut self.watch, request, &mut memory).await)
            }
            // Release the request's memory before waiting for other members. The group has its own reservation.
            request @ (Request::JoinGroup(_) | Request::SyncGroup { .. }) => {
                drop(request_memory);
                Box::pin(answer(&self.caller, request)).await?
            }
            Request::SaslHandshake { mechanism } => {
                let message =
                    format!("it asks for the SASL mechanism {mechanism:?}, and only PLAIN is offered");
                self.awaits_bare_password = mechanism == "PLAIN" && version == 0;
                Response::SaslHandshake(if mechanism == "PLAIN" {
                    Ok(())
                } else {
                    Err(self.caller.told(Code::UnsupportedSaslMechanism.because(message)))
                })
            }
            Request::SaslAuthenticate { message } => Response::SaslAuthenticate(
                self.authenticate(&message).map_err(|error| self.caller.told(error)),
            ),
            request => Box::pin(answer(&self.caller, request)).await?,
        };
        // Check the token again: a fetch or a join may have waited for long, and must not return data that arrived
        // after a revocation.
        if needs_token && self.rights().as_ref() != Some(&self.caller.sender.rights) {
            return Err(Code::SaslAuthenticationFailed
                .because("a reload has removed or changed its token while it waited"));
        }
        let is_last =
            matches!(response, Response::SaslHandshake(Err(_)) | Response::SaslAuthenticate(Err(_)));
        let bytes = response.write(correlation, version);
        drop(response);
        self.has_long_reply = bytes.len() > SHORT_BYTES_MAX;
        let reserved_bytes = if self.has_long_reply { bytes.len() } else { 0 };
        memory.shrink(reserved_bytes);
        self.caller.broker.daemon.budget.answers.grow_at_once(&mut memory, reserved_bytes).map_err(busy)?;
        respond(bytes, is_last, memory)
    }

    /// Authenticates with a SASL PLAIN message: an authorization id, a user name and a password, separated by zero
    /// bytes. Only the password is used, as the token. A server without tokens accepts any password.
    fn authenticate(&mut self, message: &[u8]) -> Outcome<()> {
        self.token = message
            .splitn(3, |byte| *byte == 0)
            .nth(2)
            .and_then(|password| String::from_utf8(password.to_vec()).ok());
        if self.rights().is_none() {
            return Err(Code::SaslAuthenticationFailed.because("the password is none of the daemon's tokens"));
        }
        Ok(())
    }
}

/// Dispatches the requests that need neither session state nor a memory reservation.
async fn answer(caller: &Caller, request: Request) -> Outcome<Response> {
    let no_transactions = || caller.told(Code::TransactionalIdAuthorizationFailed.because(NO_TRANSACTIONS));
    Ok(match request {
        Request::ApiVersions => Response::ApiVersions(Ok(())),
        Request::Metadata { topics, may_create } => Response::Metadata {
            node: node(caller),
            topics: topics::metadata(caller, topics, may_create).await,
        },
        Request::CreateTopics { topics, is_dry_run } => {
            Response::CreateTopics(topics::create(caller, topics, is_dry_run).await)
        }
        Request::CreatePartitions { topics, is_dry_run } => {
            Response::CreatePartitions(topics::add_partitions(caller, topics, is_dry_run).await)
        }
        Request::DeleteTopics { topics } => Response::DeleteTopics(topics::delete(caller, topics).await),
        Request::DescribeConfigs { resources } => {
            Response::DescribeConfigs(topics::configs(caller, resources))
        }
        Request::AlterConfigs { resources, is_incremental, is_dry_run } => {
            Response::AlterConfigs(topics::alter(caller, resources, is_incremental, is_dry_run).await)
        }
        Request::OffsetForLeaderEpoch { epochs } => Response::OffsetForLeaderEpoch(
            caller.in_thread(move |caller| positions::ends_of_epochs(caller, &epochs)).await,
        ),
        Request::OffsetDelete { group, topics } => {
            Response::OffsetDelete(offsets::delete(caller, &group, topics).await)
        }
        Request::InitProducerId { is_transactional: true } => {
            Response::InitProducerId(Err(no_transactions()))
        }
        Request::InitProducerId { is_transactional: false } => {
            let allowed = caller.expect(Scope::Append, Code::ClusterAuthorizationFailed);
            Response::InitProducerId(allowed.map(|()| (random() >> 1).cast_signed()))
        }
        Request::ListOffsets { times } => {
            Response::ListOffsets(caller.in_thread(move |caller| positions::at_times(caller, &times)).await)
        }
        Request::FindCoordinator { is_for_transaction } => Response::FindCoordinator(if is_for_transaction {
            Err(no_transactions())
        } else {
            Ok(node(caller))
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
            caller.in_thread(move |caller| offsets::committed(caller, &group, topics)).await
        }
        Request::ListGroups => Response::ListGroups(caller.in_thread(groups::list).await),
        Request::DescribeGroups { groups } => {
            Response::DescribeGroups(caller.in_thread(|caller| groups::describe(caller, groups)).await)
        }
        Request::DeleteGroups { groups } => Response::DeleteGroups(groups::delete(caller, groups).await),
        Request::Produce { .. }
        | Request::Fetch(_)
        | Request::SaslHandshake { .. }
        | Request::SaslAuthenticate { .. } => {
            return Err(Code::Unknown.because("the session answers this request"));
        }
    })
}

/// Returns the broker address to advertise to the client.
fn node(caller: &Caller) -> Node {
    match &caller.broker.daemon.now().chosen.arguments.kafka_advertised {
        Some(advertised) => {
            Node { host: advertised.host.trim_matches(['[', ']']).to_owned(), port: advertised.port }
        }
        None => caller.node.clone(),
    }
}
