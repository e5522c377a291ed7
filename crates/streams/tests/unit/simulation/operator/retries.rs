//! Two servers acknowledge the same request, each erases another of its records, and both are lost before they replicate.

use sealer::{Envelope, Stamp};

use super::Operator;
use crate::{Append, BatchSequence, BodyFormat, Create, Erase, Setting};

/// As doubles, these are equal.
const UIDS: [u64; 3] = [1 << 60, (1 << 60) + 1, (1 << 60) + 2];

fn lines() -> Append {
    let values = UIDS.map(|uid| format!(r#"{{"uid":{uid}}}"#));
    Append { format: BodyFormat::Lines, key: Some("retried".to_owned()), ..Append::new(values.join("\n")) }
}

/// These records contain their offsets, which a recovery changes.
fn in_second_partition() -> Append {
    let mut body = Vec::new();
    for uid in UIDS {
        let value = format!(r#"{{"uid":{uid}}}"#);
        let mut envelope = Envelope::default();
        envelope.value = Some(value.as_bytes());
        envelope.stamp = Some(Stamp { partition: 1, count: 0 });
        let mut record = Vec::new();
        envelope.write(&mut record);
        body.extend(u32::try_from(record.len()).unwrap().to_le_bytes());
        body.extend(record);
    }
    let type_no = Envelope::STAMPED_TYPE.0;
    let sequence = Some(BatchSequence { producer: 1, epoch: 0, first: 0 });
    Append { type_no, sequence, format: BodyFormat::Envelopes, partition: Some(1), ..Append::new(body) }
}

#[test]
fn an_erasure_reaches_a_request_that_was_recovered_without_another_record() {
    for request in [lines, in_second_partition] {
        let mut operator = Operator::new(1);
        let partitions = Create(vec![Setting::parse("partitions", "2").unwrap()]);
        operator.world.change(&operator.owner.machine, "orders", partitions).unwrap();
        operator.append(0, 0);

        let [first, second, third] = [(); 3].map(|()| operator.new_disk());
        for (disk, erased_index) in [(&first, 2), (&second, 0)] {
            operator.fail_over(disk);
            operator.replicate();
            let (world, machine) = (&operator.world, &operator.owner.machine);
            let id = world.change(machine, "orders", request()).unwrap().first.unwrap().get();
            world.change(machine, "orders", Erase(vec![id + erased_index], None)).unwrap();
        }
        operator.fail_over(&third);
        operator.replicate();
        assert_eq!(UIDS.map(|uid| operator.has(uid)), [false; 3]);

        for (disk, expected) in [(&second, [false, true, true]), (&first, [false, true, false])] {
            operator.fail_over(disk);
            (0..4).for_each(|_| operator.seal());
            assert_eq!(UIDS.map(|uid| operator.has(uid)), expected);
        }
    }
}
