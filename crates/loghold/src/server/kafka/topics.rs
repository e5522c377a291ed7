//! Handles the topic APIs: `Metadata`, creating and deleting topics, adding partitions, and describing and altering
//! configs.

use kafka_wire::{Alteration, Code, Config, Listed, NewTopic, Operation, Outcome, Refusal, Resource};
use streams::{
    Consent, Error, InForce, Make, Remove, Set, Setting, Stream, To, expect_stream_name, parse_partitions,
};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::configs::{NO_REPLICAS, Wishes, of_broker, of_topic};
use crate::server::rights::Scope;

/// The partition count or replication factor with which a client requests the broker's default.
const DEFAULT: i32 = -1;

/// A result for each topic name.
type Outcomes<T = ()> = Vec<(String, Outcome<T>)>;

fn listed(stream: &Stream) -> Listed {
    Listed { partitions: stream.partitions().cast_signed(), epoch: stream.epoch() }
}

fn default_partitions(caller: &Caller) -> u32 {
    caller.broker.daemon.now().chosen.arguments.kafka_partitions.unwrap_or(1)
}

/// Returns whether a replication factor above 1 is accepted. It promises that records survive the loss of a disk, so it
/// needs `--ack bucket` or an explicit opt-in.
fn accepts_replicas(caller: &Caller) -> bool {
    caller.broker.streams.holds_answers() || caller.broker.daemon.now().chosen.arguments.kafka_accept_replicas
}

fn partitions_of(count: i32) -> Outcome<u32> {
    parse_partitions(&count.to_string()).map_err(|message| Code::InvalidPartitions.because(message))
}

/// Handles `Metadata`. Auto-creates missing topics if the client allows it and has the append scope. Without `names`,
/// lists all topics that the client may see.
pub(super) async fn metadata(
    caller: &Caller,
    names: Option<Vec<String>>,
    may_create: bool,
) -> Outcomes<Listed> {
    let streams = &caller.broker.streams;
    let mut results = Vec::new();
    let Some(names) = names else {
        let visible = streams.named().into_iter().filter(|stream| caller.sender.rights.sees(stream.name()));
        return visible.map(|stream| (stream.name().to_owned(), Ok(listed(&stream)))).collect();
    };
    // Deduplicate the names, so that a small request cannot amplify into many copies of a large topic.
    let mut seen = std::collections::HashSet::new();
    for name in names.into_iter().filter(|name| seen.insert(name.clone())) {
        if let Err(error) = expect_visible(caller, &name) {
            // Count this as a rejected produce, because the producer gives up here without sending any records.
            if may_create && caller.sender.rights.has_for_some(Scope::Append) {
                caller.count_refused(&name, &error);
            }
            results.push((name, Err(error)));
            continue;
        }
        let found = match streams.find(&name) {
            Err(Error::NoStream(_)) if may_create && caller.sender.rights.has_for(Scope::Append, &name) => {
                let count = default_partitions(caller);
                let mut settings = Vec::new();
                if count > 1
                    && let Ok(setting) = Setting::parse("partitions", &count.to_string())
                {
                    settings.push(setting);
                }
                streams.change(To::Name(&name), Make(settings)).await.and_then(|()| streams.find(&name))
            }
            found => found,
        };
        let result = found.map(|stream| listed(&stream)).map_err(refusal).map_err(|error| match error.code {
            Code::UnknownTopicOrPartition => error,
            // Clients retry on `LeaderNotAvailable`, but give up on other errors.
            Code::KafkaStorageError => caller.told(Code::LeaderNotAvailable.because(error.why)),
            _ => caller.told(error),
        });
        results.push((name, result));
    }
    results
}

/// Fails unless the client's token has some scope for the topic. The error does not reveal whether the topic exists.
fn expect_visible(caller: &Caller, topic: &str) -> Outcome<()> {
    if !caller.sender.rights.sees(topic) {
        let message = format!("its token has no scope for the stream {topic}");
        return Err(caller.told(Code::TopicAuthorizationFailed.because(message)));
    }
    Ok(())
}

pub(super) async fn create(caller: &Caller, topics: Vec<NewTopic>, is_dry_run: bool) -> Outcomes {
    let mut results = Vec::new();
    for topic in topics {
        let result = create_topic(caller, &topic, is_dry_run).await;
        results.push((topic.name, result));
    }
    results
}

async fn create_topic(caller: &Caller, topic: &NewTopic, is_dry_run: bool) -> Outcome<()> {
    let streams = &caller.broker.streams;
    caller.expect_for(Scope::Append, &topic.name)?;
    let already_exists =
        || Code::TopicAlreadyExists.because(format!("the topic {} exists already", topic.name));
    if streams.find(&topic.name).is_ok() {
        // A retrying client treats `TopicAlreadyExists` as success, so first wait until the stream is in the bucket.
        if streams.holds_answers() {
            streams.change(To::Name(&topic.name), Make::default()).await.map_err(refusal)?;
        }
        return Err(already_exists());
    }
    let log_error = |error: Refusal| {
        caller.told(error.code.because(format!("the topic {:?} was not made: {error}", topic.name)))
    };
    expect_stream_name(&topic.name).map_err(refusal).map_err(log_error)?;
    let settings = first_settings(caller, topic).map_err(log_error)?;
    if is_dry_run {
        return Ok(());
    }
    streams
        .change(To::Name(&topic.name), Make(settings.clone()))
        .await
        .map_err(refusal)
        .map_err(log_error)?;
    // Another client may have created the topic concurrently, with different settings.
    let created = in_force(caller, &topic.name)?;
    let is_stored = |setting: &Setting| {
        let stored = created
            .shown
            .iter()
            .find(|actual| actual.name == setting.name())
            .and_then(|actual| actual.stored.as_deref());
        stored.unwrap_or("default") == setting.value()
    };
    if settings.iter().all(is_stored) { Ok(()) } else { Err(already_exists()) }
}

fn first_settings(caller: &Caller, topic: &NewTopic) -> Outcome<Vec<Setting>> {
    let streams = &caller.broker.streams;
    let current = streams.in_force_for_new(&topic.name).map_err(refusal)?;
    let default_retention = streams.keep();
    let mut update = Wishes::new(&current, &default_retention, accepts_replicas(caller));
    update.partitions = if topic.partitions == DEFAULT {
        default_partitions(caller)
    } else {
        partitions_of(topic.partitions)?
    };
    match i32::from(topic.replicas) {
        DEFAULT | 1 => {}
        2.. if accepts_replicas(caller) => {}
        2.. => return Err(Code::InvalidReplicationFactor.because(NO_REPLICAS)),
        _ => return Err(Code::InvalidReplicationFactor.because("the replication factor is at least 1")),
    }
    for (name, value) in &topic.configs {
        update.take(name, Operation::Set, value.as_deref())?;
    }
    update.settings()
}

fn in_force(caller: &Caller, topic: &str) -> Outcome<std::sync::Arc<InForce>> {
    let stream = caller.broker.streams.find(topic).map_err(refusal)?;
    stream.in_force().ok_or_else(|| Code::UnknownTopicOrPartition.because("there is no such topic"))
}

/// Applies `change` to a topic's current configs, and stores the resulting stream settings.
async fn set(
    caller: &Caller,
    topic: &str,
    is_dry_run: bool,
    change: impl FnOnce(&mut Wishes<'_>) -> Outcome<()>,
) -> Outcome<()> {
    caller.expect_for(Scope::Administer, topic)?;
    let current = in_force(caller, topic)?;
    let default_retention = caller.broker.streams.keep();
    let log_error = |error: Refusal| {
        caller.told(error.code.because(format!("the topic {topic} was not changed: {error}")))
    };
    let mut update = Wishes::new(&current, &default_retention, accepts_replicas(caller));
    change(&mut update).map_err(log_error)?;
    let settings = update.settings().map_err(log_error)?;
    if is_dry_run || settings.is_empty() {
        return Ok(());
    }
    let summary = settings
        .iter()
        .map(|setting| format!("{}={}", setting.name(), setting.value()))
        .collect::<Vec<_>>()
        .join(" ");
    caller.change(To::Name(topic), Set(settings, Consent::Missing)).await.map_err(|error| match error {
        Error::Invalid(message) => log_error(Code::InvalidPartitions.because(message)),
        error => log_error(refusal(error)),
    })?;
    caller.broker.daemon.notes().tell(&format!("{caller} has set {summary} for the stream {topic}"));
    Ok(())
}

pub(super) async fn add_partitions(
    caller: &Caller,
    topics: Vec<(String, i32)>,
    is_dry_run: bool,
) -> Outcomes {
    let mut results = Vec::new();
    for (name, count) in topics {
        let grow = |update: &mut Wishes<'_>| {
            let before = std::mem::replace(&mut update.partitions, partitions_of(count)?);
            if update.partitions <= before {
                return Err(Code::InvalidPartitions
                    .because(format!("it has {before} partitions already, and that number can only grow")));
            }
            Ok(())
        };
        let result = set(caller, &name, is_dry_run, grow).await;
        results.push((name, result));
    }
    results
}

pub(super) async fn alter(
    caller: &Caller,
    resources: Vec<Alteration>,
    is_incremental: bool,
    is_dry_run: bool,
) -> Vec<(i8, String, Outcome<()>)> {
    let mut results = Vec::new();
    for Alteration { kind, name, configs } in resources {
        let change = |update: &mut Wishes<'_>| {
            if !is_incremental {
                update.begin_anew();
            }
            for (name, operation, value) in &configs {
                update.take(name, *operation, value.as_deref())?;
            }
            Ok(())
        };
        let result = if kind == Resource::TOPIC {
            set(caller, &name, is_dry_run, change).await
        } else {
            Err(caller
                .told(Code::InvalidRequest.because("only topics have settings that a client can change")))
        };
        results.push((kind, name, result));
    }
    results
}

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> Outcomes {
    let mut results = Vec::new();
    for name in names {
        let result = delete_topic(caller, &name).await;
        results.push((name, result));
    }
    results
}

async fn delete_topic(caller: &Caller, name: &str) -> Outcome<()> {
    caller.expect_for(Scope::Administer, name)?;
    caller
        .broker
        .streams
        .change(To::Name(name), Remove)
        .await
        .map_err(|error| caller.told(refusal(error)))?;
    caller.broker.daemon.refusals.forget(name);
    caller.tell_removed(&format!("the stream {name} with its table"));
    Ok(())
}

/// Handles `DescribeConfigs` for topics and the broker.
pub(super) fn configs(caller: &Caller, resources: Vec<Resource>) -> Vec<(i8, String, Outcome<Vec<Config>>)> {
    let all_configs = |resource: &Resource| {
        match resource.kind {
            Resource::TOPIC => {}
            Resource::BROKER => return Ok(of_broker(default_partitions(caller))),
            _ => return Err(Code::InvalidRequest.because("only topics and the broker have settings")),
        }
        expect_visible(caller, &resource.name)?;
        Ok(of_topic(&*in_force(caller, &resource.name)?))
    };
    let describe = |resource: Resource| {
        let is_requested = |config: &Config| {
            resource
                .keys
                .as_ref()
                .is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key == config.name))
        };
        let result = all_configs(&resource).map(|all| all.into_iter().filter(is_requested).collect());
        (resource.kind, resource.name, result)
    };
    resources.into_iter().map(describe).collect()
}
