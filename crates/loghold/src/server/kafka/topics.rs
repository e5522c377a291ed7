//! Lists, creates, describes and deletes topics.

use kafka_wire::{Code, Config, NewTopic, Outcome, Resource};
use streams::{Error, Keep, Make, Remove, To, expect_stream_name};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::produce::BATCH_BYTES_MAX;
use crate::server::rights::Scope;

const ONE_PARTITION: &str = "a topic has exactly one partition";

/// Each topic with what has become of it.
type Outcomes = Vec<(String, Outcome<()>)>;

/// Says which of these topics exist, and makes the others if the caller wants that. Without names, it lists all.
pub(super) async fn metadata(caller: &Caller, names: Option<Vec<String>>, may_create: bool) -> Outcomes {
    let (streams, mut outcomes) = (&caller.broker.streams, Vec::new());
    let Some(names) = names else {
        let all = streams.named().into_iter().filter(|stream| caller.sender.rights.sees(stream.name()));
        return all.map(|stream| (stream.name().to_owned(), Ok(()))).collect();
    };
    for name in names {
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
                streams.change(To::Name(&name), Make).await
            }
            found => found.map(drop),
        };
        let outcome = found.map_err(refusal).map_err(|refused| match refused.code {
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
            if streams.find(&topic.name).is_ok() {
                // Whoever repeats this request takes the refusal for its success, so the bucket has to know the stream.
                if streams.holds_answers() {
                    streams.change(To::Name(&topic.name), Make).await.map_err(refusal)?;
                }
                return Err(
                    Code::TopicAlreadyExists.because(format!("the topic {} exists already", topic.name))
                );
            }
            let told = |refused: kafka_wire::Refusal| {
                caller
                    .told(refused.code.because(format!("the topic {:?} was not made: {refused}", topic.name)))
            };
            expect_stream_name(&topic.name)
                .map_err(refusal)
                .and_then(|()| expect_offered(&topic, &streams.keep()))
                .map_err(told)?;
            if is_dry_run {
                Ok(())
            } else {
                streams.change(To::Name(&topic.name), Make).await.map_err(refusal).map_err(told)
            }
        };
        let made = made.await;
        outcomes.push((topic.name, made));
    }
    outcomes
}

/// Fails if a topic is to be something that a stream is not. A setting that would be ignored is refused, because somebody may
/// rely on it.
fn expect_offered(topic: &NewTopic, keep: &[Keep]) -> Outcome<()> {
    if ![-1, 1].contains(&topic.partitions) {
        return Err(Code::InvalidPartitions.because(ONE_PARTITION));
    }
    if ![-1, 1].contains(&topic.replicas) {
        return Err(
            Code::InvalidReplicationFactor.because("there is one broker, so the replication factor is 1")
        );
    }
    let in_effect = settings(keep);
    for (name, value) in
        topic.configs.iter().filter_map(|(name, value)| Some((name.as_str(), value.as_deref()?.trim())))
    {
        let why = match name {
            _ if in_effect.iter().any(|(known, own)| (*known, own.as_str()) == (name, value)) => continue,
            // These only say how a broker stores records.
            "compression.type" | "segment.bytes" | "segment.ms" | "flush.messages" | "flush.ms" => continue,
            "max.message.bytes" if value.parse().is_ok_and(|bytes: usize| bytes <= BATCH_BYTES_MAX) => {
                continue;
            }
            "cleanup.policy" => "compacted topics are not offered".to_owned(),
            "retention.ms" | "retention.bytes" => {
                format!(
                    "{name} cannot be set here: `loghold stream set` bounds the records with keep, and the rows with expire"
                )
            }
            _ => format!("the setting {name:?} cannot be {value:?}"),
        };
        return Err(Code::InvalidConfig.because(why));
    }
    Ok(())
}

pub(super) fn add_partitions(caller: &Caller, names: Vec<String>) -> Outcomes {
    names
        .into_iter()
        .map(|name| (name, Err(caller.told(Code::InvalidPartitions.because(ONE_PARTITION)))))
        .collect()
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

/// Returns the settings of topics and of the broker. It blocks the thread.
pub(super) fn configs(caller: &Caller, resources: Vec<Resource>) -> Vec<(i8, String, Outcome<Vec<Config>>)> {
    let all_of = |resource: &Resource| {
        if resource.kind != Resource::TOPIC {
            let of_broker = [
                ("num.partitions", "1"),
                ("default.replication.factor", "1"),
                ("auto.create.topics.enable", "true"),
            ];
            return Ok(of_broker.map(|(name, value)| (name, value.to_owned())).to_vec());
        }
        expect_visible(caller, &resource.name)?;
        Ok(settings(&caller.partition(&resource.name, 0)?.state(0).map_err(refusal)?.keep))
    };
    let describe = |resource: Resource| {
        let is_wanted = |(name, _): &Config| {
            resource.keys.as_ref().is_none_or(|keys| keys.is_empty() || keys.iter().any(|key| key == name))
        };
        let found = all_of(&resource).map(|all| all.into_iter().filter(is_wanted).collect());
        (resource.kind, resource.name, found)
    };
    resources.into_iter().map(describe).collect()
}

/// Returns the settings of a topic whose log has these rules.
fn settings(keep: &[Keep]) -> Vec<Config> {
    let (age, bytes) = Keep::bounds(keep);
    let or_none = |bound: Option<u64>| bound.map_or_else(|| "-1".to_owned(), |bound| bound.to_string());
    vec![
        ("cleanup.policy", "delete".to_owned()),
        ("retention.ms", or_none(age.map(quantity::milliseconds))),
        ("retention.bytes", or_none(bytes)),
        ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
        ("message.timestamp.type", "CreateTime".to_owned()),
        ("min.insync.replicas", "1".to_owned()),
    ]
}
