//! Lists, creates, describes, changes and deletes topics.

use kafka_wire::{Alteration, Code, Config, Listed, NewTopic, Operation, Outcome, Refusal, Resource};
use streams::{
    Consent, Error, InForce, Make, Remove, Set, Setting, Stream, To, expect_stream_name, parse_partitions,
};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::configs::{NO_REPLICAS, Wishes, of_broker, of_topic};
use crate::server::rights::Scope;

/// A client leaves a number to the broker with this one.
const DEFAULT: i32 = -1;

/// Each topic with what has become of it.
type Outcomes<T = ()> = Vec<(String, Outcome<T>)>;

fn listed(stream: &Stream) -> Listed {
    Listed { partitions: stream.partitions().cast_signed(), epoch: stream.epoch() }
}

fn default_partitions(caller: &Caller) -> u32 {
    caller.broker.daemon.now().chosen.arguments.kafka_partitions.unwrap_or(1)
}

/// Replicas promise that a record outlives a disk.
fn accepts_replicas(caller: &Caller) -> bool {
    caller.broker.streams.holds_answers() || caller.broker.daemon.now().chosen.arguments.kafka_accept_replicas
}

fn partitions_of(count: i32) -> Outcome<u32> {
    parse_partitions(&count.to_string()).map_err(|why| Code::InvalidPartitions.because(why))
}

/// Says which of these topics exist, and makes the others if the caller wants that. Without names, it lists all.
pub(super) async fn metadata(
    caller: &Caller,
    names: Option<Vec<String>>,
    may_create: bool,
) -> Outcomes<Listed> {
    let (streams, mut outcomes) = (&caller.broker.streams, Vec::new());
    let Some(names) = names else {
        let all = streams.named().into_iter().filter(|stream| caller.sender.rights.sees(stream.name()));
        return all.map(|stream| (stream.name().to_owned(), Ok(listed(&stream)))).collect();
    };
    // A short request must not make the response repeat many partitions.
    let mut seen = std::collections::HashSet::new();
    for name in names.into_iter().filter(|name| seen.insert(name.clone())) {
        if let Err(refused) = expect_visible(caller, &name) {
            // A producer gives up here, before it sends any records.
            if may_create && caller.sender.rights.has_for_some(Scope::Append) {
                caller.count_refused(&name, &refused);
            }
            outcomes.push((name, Err(refused)));
            continue;
        }
        let found = match streams.find(&name) {
            Err(Error::NoStream(_)) if may_create && caller.sender.rights.has_for(Scope::Append, &name) => {
                let count = Some(default_partitions(caller)).filter(|count| *count > 1);
                let settings =
                    count.iter().flat_map(|count| Setting::parse("partitions", &count.to_string())).collect();
                streams.change(To::Name(&name), Make(settings)).await.and_then(|()| streams.find(&name))
            }
            found => found,
        };
        let outcome =
            found.map(|stream| listed(&stream)).map_err(refusal).map_err(|refused| match refused.code {
                Code::UnknownTopicOrPartition => refused,
                // Clients wait for a topic without a leader, and give up on any other error.
                Code::KafkaStorageError => caller.told(Code::LeaderNotAvailable.because(refused.why)),
                _ => caller.told(refused),
            });
        outcomes.push((name, outcome));
    }
    outcomes
}

/// The answer is the same whether the topic exists or not.
fn expect_visible(caller: &Caller, topic: &str) -> Outcome<()> {
    let why =
        || Code::TopicAuthorizationFailed.because(format!("its token has no scope for the stream {topic}"));
    caller.sender.rights.sees(topic).then_some(()).ok_or_else(|| caller.told(why()))
}

pub(super) async fn create(caller: &Caller, topics: Vec<NewTopic>, is_dry_run: bool) -> Outcomes {
    let (streams, mut outcomes) = (&caller.broker.streams, Vec::new());
    for topic in topics {
        let made = async {
            caller.expect_for(Scope::Append, &topic.name)?;
            let exists =
                || Code::TopicAlreadyExists.because(format!("the topic {} exists already", topic.name));
            if streams.find(&topic.name).is_ok() {
                // Whoever repeats this request takes the refusal for its success, so the bucket has to know the stream.
                if streams.holds_answers() {
                    streams.change(To::Name(&topic.name), Make::default()).await.map_err(refusal)?;
                }
                return Err(exists());
            }
            let told = |refused: Refusal| {
                caller
                    .told(refused.code.because(format!("the topic {:?} was not made: {refused}", topic.name)))
            };
            let settings = expect_stream_name(&topic.name)
                .map_err(refusal)
                .and_then(|()| first_settings(caller, &topic))
                .map_err(told)?;
            if is_dry_run {
                return Ok(());
            }
            streams
                .change(To::Name(&topic.name), Make(settings.clone()))
                .await
                .map_err(refusal)
                .map_err(told)?;
            // Another client may have made the topic meanwhile, with other settings.
            let made = in_force(caller, &topic.name)?;
            let is_stored = |setting: &Setting| {
                let stored = made
                    .shown
                    .iter()
                    .find(|shown| shown.name == setting.name())
                    .and_then(|shown| shown.stored.as_deref());
                stored.unwrap_or("default") == setting.value()
            };
            settings.iter().all(is_stored).then_some(()).ok_or_else(exists)
        };
        let made = made.await;
        outcomes.push((topic.name, made));
    }
    outcomes
}

fn first_settings(caller: &Caller, topic: &NewTopic) -> Outcome<Vec<Setting>> {
    let streams = &caller.broker.streams;
    let (now, general) = (streams.in_force_for_new(&topic.name).map_err(refusal)?, streams.keep());
    let mut wishes = Wishes::new(&now, &general, accepts_replicas(caller));
    wishes.partitions = if topic.partitions == DEFAULT {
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
    topic.configs.iter().try_for_each(|(name, value)| wishes.take(name, Operation::Set, value.as_deref()))?;
    wishes.settings()
}

fn in_force(caller: &Caller, topic: &str) -> Outcome<std::sync::Arc<InForce>> {
    let stream = caller.broker.streams.find(topic).map_err(refusal)?;
    stream.in_force().ok_or_else(|| Code::UnknownTopicOrPartition.because("there is no such topic"))
}

/// Stores the settings that a function makes of the present ones.
async fn set(
    caller: &Caller,
    topic: &str,
    is_dry_run: bool,
    change: impl FnOnce(&mut Wishes<'_>) -> Outcome<()>,
) -> Outcome<()> {
    caller.expect_for(Scope::Administer, topic)?;
    let (now, general) = (in_force(caller, topic)?, caller.broker.streams.keep());
    let told = |refused: Refusal| {
        caller.told(refused.code.because(format!("the topic {topic} was not changed: {refused}")))
    };
    let mut wishes = Wishes::new(&now, &general, accepts_replicas(caller));
    let settings = change(&mut wishes).and_then(|()| wishes.settings()).map_err(told)?;
    if is_dry_run || settings.is_empty() {
        return Ok(());
    }
    let said = settings
        .iter()
        .map(|setting| format!("{}={}", setting.name(), setting.value()))
        .collect::<Vec<_>>()
        .join(" ");
    caller.change(To::Name(topic), Set(settings, Consent::Missing)).await.map_err(|error| match error {
        Error::Invalid(why) => told(Code::InvalidPartitions.because(why)),
        error => told(refusal(error)),
    })?;
    caller.broker.daemon.notes().tell(&format!("{caller} has set {said} for the stream {topic}"));
    Ok(())
}

pub(super) async fn add_partitions(
    caller: &Caller,
    topics: Vec<(String, i32)>,
    is_dry_run: bool,
) -> Outcomes {
    let mut outcomes = Vec::new();
    for (name, count) in topics {
        let grow = |wishes: &mut Wishes<'_>| {
            let before = std::mem::replace(&mut wishes.partitions, partitions_of(count)?);
            let why = || {
                Code::InvalidPartitions
                    .because(format!("it has {before} partitions already, and that number can only grow"))
            };
            (wishes.partitions > before).then_some(()).ok_or_else(why)
        };
        let grown = set(caller, &name, is_dry_run, grow).await;
        outcomes.push((name, grown));
    }
    outcomes
}

pub(super) async fn alter(
    caller: &Caller,
    resources: Vec<Alteration>,
    is_incremental: bool,
    is_dry_run: bool,
) -> Vec<(i8, String, Outcome<()>)> {
    let mut outcomes = Vec::new();
    for Alteration { kind, name, configs } in resources {
        let change = |wishes: &mut Wishes<'_>| {
            if !is_incremental {
                wishes.begin_anew();
            }
            configs
                .iter()
                .try_for_each(|(name, operation, value)| wishes.take(name, *operation, value.as_deref()))
        };
        let changed = if kind == Resource::TOPIC {
            set(caller, &name, is_dry_run, change).await
        } else {
            Err(caller
                .told(Code::InvalidRequest.because("only topics have settings that a client can change")))
        };
        outcomes.push((kind, name, changed));
    }
    outcomes
}

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> Outcomes {
    let mut outcomes = Vec::new();
    for name in names {
        let removed = async {
            caller.expect_for(Scope::Administer, &name)?;
            caller
                .broker
                .streams
                .change(To::Name(&name), Remove)
                .await
                .map_err(|error| caller.told(refusal(error)))?;
            caller.broker.daemon.refusals.forget(&name);
            caller.tell_removed(&format!("the stream {name} with its table"));
            Ok(())
        };
        let removed = removed.await;
        outcomes.push((name, removed));
    }
    outcomes
}

/// Returns the settings of topics and of the broker.
pub(super) fn configs(caller: &Caller, resources: Vec<Resource>) -> Vec<(i8, String, Outcome<Vec<Config>>)> {
    let all_of = |resource: &Resource| {
        match resource.kind {
            Resource::TOPIC => {}
            Resource::BROKER => return Ok(of_broker(default_partitions(caller))),
            _ => return Err(Code::InvalidRequest.because("only topics and the broker have settings")),
        }
        expect_visible(caller, &resource.name)?;
        Ok(of_topic(&*in_force(caller, &resource.name)?))
    };
    let describe = |resource: Resource| {
        let is_wanted = |config: &Config| {
            resource
                .keys
                .as_ref()
                .is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key == config.name))
        };
        let found = all_of(&resource).map(|all| all.into_iter().filter(is_wanted).collect());
        (resource.kind, resource.name, found)
    };
    resources.into_iter().map(describe).collect()
}
