//! Handles `DeleteRecords`.

use kafka_wire::{ErrorCode, KafkaResult, PerPartition};
use streams::{CleanupPolicy, DeleteRecords, Target};

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, to_kafka_error};

/// The offset that stands for the end of a partition.
const HIGH_WATERMARK: i64 = -1;

pub(super) async fn delete(caller: &Caller, topics: PerPartition<i64>) -> PerPartition<KafkaResult<i64>> {
    let mut results = Vec::new();
    for (topic, offsets) in topics {
        let starts = delete_in_topic(caller, &topic, &offsets).await;
        let starts = starts.unwrap_or_else(|error| vec![Err(error); offsets.len()]);
        results.push((topic, offsets.iter().map(|(index, _)| *index).zip(starts).collect()));
    }
    results
}

async fn delete_in_topic(
    caller: &Caller,
    topic: &str,
    offsets: &[(i32, i64)],
) -> KafkaResult<Vec<KafkaResult<i64>>> {
    caller.authorize_topic(Scope::Administer, topic)?;
    let stream = caller.broker.streams.find(topic).map_err(to_kafka_error)?;
    if stream.settings().cleanup == CleanupPolicy::Compact {
        let message =
            format!("the records of {topic} cannot be deleted, because its cleanup.policy lacks delete");
        return Err(caller.log_error(ErrorCode::PolicyViolation.with_message(message)));
    }
    let validate = |&(index, offset): &(i32, i64)| {
        let partition = caller.validate_partition(&stream, stream.partitions(), index)?;
        if offset < HIGH_WATERMARK {
            return Err(ErrorCode::OffsetOutOfRange.with_message("an offset must not be negative"));
        }
        Ok((partition, u64::try_from(offset).ok()))
    };
    let requests: Vec<KafkaResult<_>> = offsets.iter().map(validate).collect();
    let change = DeleteRecords(requests.iter().flatten().copied().collect());
    let mut starts = caller.change(Target::Name(topic), change).await.map_err(to_kafka_error)?.into_iter();
    let finish = |request: KafkaResult<(u32, Option<u64>)>| {
        let (partition, _) = request?;
        let start = starts.next().unwrap_or(Err(streams::Error::Interrupted)).map_err(to_kafka_error)?;
        caller.log_deletion(&format!(
            "the records of partition {partition} of {topic} before the offset {start}"
        ));
        Ok(start.cast_signed())
    };
    Ok(requests.into_iter().map(finish).collect())
}
