//! `Session`: finds out who a client is, and hands each of its requests to the function for its kind.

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

/// A longer fetch is answered at once, because it keeps its memory while it waits.
const WAITING_BYTES_MAX: usize = 512 << 10;

const NO_TRANSACTIONS: &str = "transactions are not offered: leave out transactional.id";
const NO_TOKEN: &str =
    "this daemon needs a token that it knows, as the password of SASL with the mechanism PLAIN";

/// It yields the bytes of a response, whether the connection ends after it, and the memory that is taken until it is sent.
pub(super) type Reply = BoxFuture<'static, (Vec<u8>, bool, Share)>;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) caller: Caller,
    /// The token that the client has shown. It is checked at each request and response, because a reload may remove it.
    token: Option<String>,
    /// After the first version of the handshake, the password comes without a header.
    awaits_bare_password: bool,
    /// Whether its last reply has memory of the budget.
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

    /// Returns whether the client has yet to show a token.
    pub(super) fn is_stranger(&self) -> bool {
        self.rights().is_none()
    }

    fn rights(&self) -> Option<Arc<Rights>> {
        match &self.caller.broker.daemon.credentials.token {
            Some(tokens) => tokens.rights_of(self.token.as_ref()?),
            None => Some(Rights::all()),
        }
    }

    /// Returns the reply to a request, and whether no further request may be read. After an error, the connection ends
    /// without a response, because the protocol has none for it.
    pub(super) async fn handle(&mut self, request: Bytes, share: Share) -> Outcome<(Reply, bool)> {
        let at_once = |bytes, is_last, share| Ok((ready((bytes, is_last, share)).boxed(), is_last));
        self.has_long_reply = false;
        if std::mem::take(&mut self.awaits_bare_password) {
            return self.authenticate(&request).and_then(|()| at_once(vec![0; 4], false, Share::default()));
        }
        let (header, body) = Header::read(request)?;
        let Header { correlation, version, .. } = header;
        self.caller.client.clone_from(&header.client);
        let api = match header.api() {
            // A client begins with its newest version of this request, and learns from the response which ones there are.
            Err(refusal) if header.key == Api::ApiVersions as i16 => {
                return at_once(
                    Response::ApiVersions(Err(refusal)).write(correlation, 0),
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
        let (len, mut memory) = (body.len(), Share::default());
        let response = match Request::read(api, version, body)? {
            Request::Produce { acks, batches } => {
                return Ok(produce::produce(&self.caller, &header, acks, batches, (share, len)).await);
            }
            Request::Fetch(mut fetching) => {
                fetching.wait_ms = if len > WAITING_BYTES_MAX { 0 } else { fetching.wait_ms };
                Response::Fetch(fetch::fetch((&self.caller, &mut self.watch), fetching, &mut memory).await)
            }
            // These wait for other members, and their group has its own memory.
            request @ (Request::JoinGroup(_) | Request::SyncGroup { .. }) => {
                drop(share);
                Box::pin(answer(&self.caller, request)).await?
            }
            Request::SaslHandshake { mechanism } => {
                let why = format!("it asks for the SASL mechanism {mechanism:?}, and only PLAIN is offered");
                self.awaits_bare_password = mechanism == "PLAIN" && version == 0;
                Response::SaslHandshake(if mechanism == "PLAIN" {
                    Ok(())
                } else {
                    Err(self.caller.told(Code::UnsupportedSaslMechanism.because(why)))
                })
            }
            Request::SaslAuthenticate { message } => Response::SaslAuthenticate(
                self.authenticate(&message).map_err(|refusal| self.caller.told(refusal)),
            ),
            request => Box::pin(answer(&self.caller, request)).await?,
        };
        // A fetch or a member may have waited for long, and its response has what came meanwhile.
        if needs_token && self.rights().as_ref() != Some(&self.caller.sender.rights) {
            return Err(Code::SaslAuthenticationFailed
                .because("a reload has removed or changed its token while it waited"));
        }
        let is_last =
            matches!(response, Response::SaslHandshake(Err(_)) | Response::SaslAuthenticate(Err(_)));
        let bytes = response.write(correlation, version);
        drop(response);
        self.has_long_reply = bytes.len() > SHORT_BYTES_MAX;
        let held = if self.has_long_reply { bytes.len() } else { 0 };
        memory.shrink(held);
        self.caller.broker.daemon.budget.answers.grow_at_once(&mut memory, held).map_err(busy)?;
        at_once(bytes, is_last, memory)
    }

    /// Takes the message of PLAIN, which has an identity, a user and a password with a zero byte between them. Only the
    /// password counts, and a daemon without tokens takes any.
    fn authenticate(&mut self, message: &[u8]) -> Outcome<()> {
        self.token = message
            .splitn(3, |byte| *byte == 0)
            .nth(2)
            .and_then(|password| String::from_utf8(password.to_vec()).ok());
        self.rights().map(drop).ok_or_else(|| {
            Code::SaslAuthenticationFailed.because("the password is none of the daemon's tokens")
        })
    }
}

/// Answers a request that needs neither the session nor memory of the budget.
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
        Request::JoinGroup(joining) => Response::JoinGroup(groups::join(caller, joining).await),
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

/// Returns the address that the client is to use from now on.
fn node(caller: &Caller) -> Node {
    match &caller.broker.daemon.now().chosen.arguments.kafka_advertised {
        Some(advertised) => {
            Node { host: advertised.host.trim_matches(['[', ']']).to_owned(), port: advertised.port }
        }
        None => caller.node.clone(),
    }
}
