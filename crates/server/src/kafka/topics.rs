//! Handles the topic APIs: `Metadata`, creating and deleting topics, adding partitions, and describing and altering
//! configs.

use std::collections::BTreeSet;

use kafka_wire::{
    AlterConfigsResource, ConfigEntry, ConfigOperation, ConfigResource, ErrorCode, KafkaError, KafkaResult,
    NewTopic, PerPartition, TopicId, TopicMetadata,
};
use sha2::{Digest, Sha256};
use streams::{
    Confirmation, Create, EffectiveSettings, Error, NamedStream, Remove, Setting, Target, UpdateSettings,
    ensure_stream_name, parse_partitions,
};

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, to_kafka_error};
use crate::kafka::configs::{ConfigUpdate, REPLICATION_UNSUPPORTED, broker_configs, topic_configs};

/// The partition count or replication factor with which a client requests the broker's default.
const BROKER_DEFAULT: i32 = -1;

/// A result for each topic name.
type TopicResults<T = ()> = Vec<(String, KafkaResult<T>)>;

/// Returns an id that is the same on every server, and another one for a later topic of the same name.
pub(super) fn topic_id(stream: &NamedStream) -> TopicId {
    let digest = Sha256::new()
        .chain_update(stream.name())
        .chain_update("/")
        .chain_update(stream.id().unwrap_or_default());
    // As in Kafka, its Base64 must not begin with a dash, which tools would take for an option.
    digest.finalize().first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes) >> 1)
}

/// Returns the names of the topics with these ids that the client may see, and the remaining ids.
pub(super) fn names_of(caller: &Caller, ids: Vec<TopicId>) -> (Vec<String>, Vec<TopicId>) {
    let mut unknown: BTreeSet<TopicId> = ids.into_iter().collect();
    let mut streams = if unknown.is_empty() { Vec::new() } else { caller.broker.streams.named() };
    streams.retain(|stream| {
        caller.sender.permissions.can_see(stream.name()) && unknown.remove(&topic_id(stream))
    });
    (streams.iter().map(|stream| stream.name().to_owned()).collect(), unknown.into_iter().collect())
}

/// Handles `DescribeLogDirs`, for the topics that the client may see. Blocks the thread.
pub(super) fn partition_sizes(caller: &Caller, wanted: Option<PerPartition<()>>) -> PerPartition<i64> {
    let wanted: Option<BTreeSet<(String, i32)>> = wanted.map(|topics| {
        let of_topic = |(name, partitions): (String, Vec<(i32, ())>)| {
            partitions.into_iter().map(move |(index, ())| (name.clone(), index))
        };
        topics.into_iter().flat_map(of_topic).collect()
    });
    let mut topics = Vec::new();
    for stream in caller.broker.streams.named() {
        let name = stream.name().to_owned();
        let is_wanted =
            |index: i32| wanted.as_ref().is_none_or(|wanted| wanted.contains(&(name.clone(), index)));
        if caller.sender.permissions.can_see(&name)
            && (0..stream.partitions().cast_signed()).any(is_wanted)
            && let Ok(sizes) = stream.partition_bytes()
        {
            let sizes = (0..).zip(sizes).filter(|(index, _)| is_wanted(*index));
            topics.push((name.clone(), sizes.map(|(index, bytes)| (index, bytes.cast_signed())).collect()));
        }
    }
    topics
}

fn topic_metadata(stream: &NamedStream) -> TopicMetadata {
    TopicMetadata {
        id: topic_id(stream),
        partitions: stream.partitions().cast_signed(),
        leader_epoch: stream.leader_epoch(),
    }
}

fn default_partitions(caller: &Caller) -> u32 {
    caller.broker.server.current().config.kafka.default_partitions
}

/// Returns whether a replication factor above 1 is accepted. It promises that records survive the loss of a disk, so it
/// needs `--ack bucket` or an explicit opt-in.
fn accepts_replicas(caller: &Caller) -> bool {
    caller.broker.streams.acks_from_bucket() || caller.broker.server.current().config.kafka.accepts_replicas
}

fn validate_partition_count(count: i32) -> KafkaResult<u32> {
    parse_partitions(&count.to_string()).map_err(|message| ErrorCode::InvalidPartitions.with_message(message))
}

/// Handles `Metadata`. Auto-creates missing topics if the client allows it and has the append scope. Without `names`,
/// lists all topics that the client may see.
pub(super) async fn metadata(
    caller: &Caller,
    names: Option<Vec<String>>,
    may_create: bool,
) -> TopicResults<TopicMetadata> {
    let streams = &caller.broker.streams;
    let mut results = Vec::new();
    let Some(names) = names else {
        let visible =
            streams.named().into_iter().filter(|stream| caller.sender.permissions.can_see(stream.name()));
        return visible.map(|stream| (stream.name().to_owned(), Ok(topic_metadata(&stream)))).collect();
    };

    // Deduplicate the names, so that a small request cannot amplify into many copies of a large topic.
    let mut seen = std::collections::HashSet::new();
    for name in names.into_iter().filter(|name| seen.insert(name.clone())) {
        if let Err(error) = ensure_visible(caller, &name) {
            // Count the denied `Metadata` request as a rejected produce, because a producer gives up after it without
            // sending any records.
            if may_create && caller.sender.permissions.allows_any(Scope::Append) {
                caller.count_rejection(&name, &error);
            }
            results.push((name, Err(error)));
            continue;
        }

        let found = match streams.find(&name) {
            Err(Error::NoStream(_))
                if may_create && caller.sender.permissions.allows(Scope::Append, &name) =>
            {
                let count = default_partitions(caller);
                let mut settings = Vec::new();
                if count > 1
                    && let Ok(setting) = Setting::parse("partitions", &count.to_string())
                {
                    settings.push(setting);
                }
                streams.change(Target::Name(&name), Create(settings)).await.and_then(|()| streams.find(&name))
            }
            found => found,
        };

        let result =
            found.map(|stream| topic_metadata(&stream)).map_err(to_kafka_error).map_err(|error| match error
                .code
            {
                ErrorCode::UnknownTopicOrPartition => error,
                // Report a storage error as `LeaderNotAvailable`: clients retry `Metadata` on that code, but give up on
                // other errors.
                ErrorCode::KafkaStorageError => {
                    caller.log_error(ErrorCode::LeaderNotAvailable.with_message(error.message))
                }
                _ => caller.log_error(error),
            });
        results.push((name, result));
    }
    results
}

/// Fails unless the client's token has some scope for the topic. The error does not reveal whether the topic exists.
fn ensure_visible(caller: &Caller, topic: &str) -> KafkaResult<()> {
    if !caller.sender.permissions.can_see(topic) {
        let message = format!("the token has no scope for the stream {topic}");
        return Err(caller.log_error(ErrorCode::TopicAuthorizationFailed.with_message(message)));
    }
    Ok(())
}

pub(super) async fn create(caller: &Caller, topics: Vec<NewTopic>, is_dry_run: bool) -> TopicResults {
    let mut results = Vec::new();
    for topic in topics {
        let result = create_topic(caller, &topic, is_dry_run).await;
        results.push((topic.name, result));
    }
    results
}

async fn create_topic(caller: &Caller, topic: &NewTopic, is_dry_run: bool) -> KafkaResult<()> {
    let streams = &caller.broker.streams;
    caller.authorize_topic(Scope::Append, &topic.name)?;
    let already_exists =
        || ErrorCode::TopicAlreadyExists.with_message(format!("the topic {} already exists", topic.name));
    if streams.find(&topic.name).is_ok() {
        // A retrying client treats `TopicAlreadyExists` as success. So with `--ack bucket`, first wait until the
        // stream's creation is replicated to the bucket.
        if streams.acks_from_bucket() {
            streams.change(Target::Name(&topic.name), Create::default()).await.map_err(to_kafka_error)?;
        }
        return Err(already_exists());
    }

    let log_error = |error: KafkaError| {
        caller.log_error(
            error.code.with_message(format!("the topic {:?} was not created: {error}", topic.name)),
        )
    };
    ensure_stream_name(&topic.name).map_err(to_kafka_error).map_err(log_error)?;
    let settings = initial_settings(caller, topic).map_err(log_error)?;
    if is_dry_run {
        return Ok(());
    }

    streams
        .change(Target::Name(&topic.name), Create(settings.clone()))
        .await
        .map_err(to_kafka_error)
        .map_err(log_error)?;

    // Read the topic's settings back, because another client may have created it concurrently with different ones.
    let created = effective_settings(caller, &topic.name)?;
    let is_stored = |setting: &Setting| {
        let stored = created
            .views
            .iter()
            .find(|actual| actual.name == setting.name())
            .and_then(|actual| actual.stored.as_deref());
        stored.unwrap_or("default") == setting.value()
    };
    if settings.iter().all(is_stored) { Ok(()) } else { Err(already_exists()) }
}

fn initial_settings(caller: &Caller, topic: &NewTopic) -> KafkaResult<Vec<Setting>> {
    let streams = &caller.broker.streams;
    let current = streams.effective_settings_for_new(&topic.name).map_err(to_kafka_error)?;
    let default_retention = streams.default_log_retention();
    let mut update = ConfigUpdate::new(&current, &default_retention, accepts_replicas(caller));
    update.partitions = if topic.partitions == BROKER_DEFAULT {
        default_partitions(caller)
    } else {
        validate_partition_count(topic.partitions)?
    };
    match i32::from(topic.replication_factor) {
        BROKER_DEFAULT | 1 => {}
        2.. if accepts_replicas(caller) => {}
        2.. => return Err(ErrorCode::InvalidReplicationFactor.with_message(REPLICATION_UNSUPPORTED)),
        _ => {
            return Err(
                ErrorCode::InvalidReplicationFactor.with_message("the replication factor must be at least 1")
            );
        }
    }
    for (name, value) in &topic.configs {
        update.apply(name, ConfigOperation::Set, value.as_deref())?;
    }
    update.to_settings()
}

fn effective_settings(caller: &Caller, topic: &str) -> KafkaResult<std::sync::Arc<EffectiveSettings>> {
    let stream = caller.broker.streams.find(topic).map_err(to_kafka_error)?;
    Ok(stream.settings())
}

/// Applies `change` to a topic's current configs, and stores the resulting stream settings.
async fn update_settings(
    caller: &Caller,
    topic: &str,
    is_dry_run: bool,
    change: impl FnOnce(&mut ConfigUpdate<'_>) -> KafkaResult<()>,
) -> KafkaResult<()> {
    caller.authorize_topic(Scope::Administer, topic)?;
    let current = effective_settings(caller, topic)?;
    let default_retention = caller.broker.streams.default_log_retention();
    let log_error = |error: KafkaError| {
        caller.log_error(error.code.with_message(format!("the topic {topic} was not changed: {error}")))
    };
    let mut update = ConfigUpdate::new(&current, &default_retention, accepts_replicas(caller));
    change(&mut update).map_err(log_error)?;
    let settings = update.to_settings().map_err(log_error)?;
    if is_dry_run || settings.is_empty() {
        return Ok(());
    }
    let summary = settings
        .iter()
        .map(|setting| format!("{}={}", setting.name(), setting.value()))
        .collect::<Vec<_>>()
        .join(" ");
    caller.change(Target::Name(topic), UpdateSettings(settings, Confirmation::Missing)).await.map_err(
        |error| match error {
            Error::Invalid(message) => log_error(ErrorCode::InvalidPartitions.with_message(message)),
            error => log_error(to_kafka_error(error)),
        },
    )?;
    caller.broker.server.notes().print_line(&format!("{caller} has set {summary} for the stream {topic}"));
    Ok(())
}

pub(super) async fn add_partitions(
    caller: &Caller,
    topics: Vec<(String, i32)>,
    is_dry_run: bool,
) -> TopicResults {
    let mut results = Vec::new();
    for (name, count) in topics {
        let grow = |update: &mut ConfigUpdate<'_>| {
            let before = std::mem::replace(&mut update.partitions, validate_partition_count(count)?);
            if update.partitions <= before {
                return Err(ErrorCode::InvalidPartitions.with_message(format!(
                    "the topic already has {before} partitions, and the number can only grow"
                )));
            }
            Ok(())
        };
        let result = update_settings(caller, &name, is_dry_run, grow).await;
        results.push((name, result));
    }
    results
}

pub(super) async fn alter_configs(
    caller: &Caller,
    resources: Vec<AlterConfigsResource>,
    is_incremental: bool,
    is_dry_run: bool,
) -> Vec<(i8, String, KafkaResult<()>)> {
    let mut results = Vec::new();
    for AlterConfigsResource { resource_type: kind, name, configs } in resources {
        let change = |update: &mut ConfigUpdate<'_>| {
            if !is_incremental {
                update.reset_to_defaults();
            }
            for (name, operation, value) in &configs {
                update.apply(name, *operation, value.as_deref())?;
            }
            Ok(())
        };
        let result = if kind == ConfigResource::TOPIC {
            update_settings(caller, &name, is_dry_run, change).await
        } else {
            Err(caller.log_error(
                ErrorCode::InvalidRequest.with_message("only topics have settings that a client can change"),
            ))
        };
        results.push((kind, name, result));
    }
    results
}

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> TopicResults {
    let mut results = Vec::new();
    for name in names {
        let result = delete_topic(caller, &name).await;
        results.push((name, result));
    }
    results
}

async fn delete_topic(caller: &Caller, name: &str) -> KafkaResult<()> {
    caller.authorize_topic(Scope::Administer, name)?;
    caller
        .broker
        .streams
        .change(Target::Name(name), Remove)
        .await
        .map_err(|error| caller.log_error(to_kafka_error(error)))?;
    caller.broker.server.rejections.remove_stream(name);
    caller.log_deletion(&format!("the stream {name} with its table"));
    Ok(())
}

/// Handles `DescribeConfigs` for topics and the broker.
pub(super) fn describe_configs(
    caller: &Caller,
    resources: Vec<ConfigResource>,
) -> Vec<(i8, String, KafkaResult<Vec<ConfigEntry>>)> {
    let all_configs = |resource: &ConfigResource| {
        match resource.resource_type {
            ConfigResource::TOPIC => {}
            ConfigResource::BROKER => return Ok(broker_configs(default_partitions(caller))),
            _ => {
                return Err(
                    ErrorCode::InvalidRequest.with_message("only topics and the broker have settings")
                );
            }
        }
        ensure_visible(caller, &resource.name)?;
        Ok(topic_configs(&*effective_settings(caller, &resource.name)?))
    };
    let describe = |resource: ConfigResource| {
        let is_requested = |config: &ConfigEntry| {
            resource
                .keys
                .as_ref()
                .is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key == config.name))
        };
        let result = all_configs(&resource).map(|all| all.into_iter().filter(is_requested).collect());
        (resource.resource_type, resource.name, result)
    };
    resources.into_iter().map(describe).collect()
}
