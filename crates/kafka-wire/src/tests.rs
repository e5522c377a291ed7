use std::io::Write;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;

use crate::api::SUPPORTED_VERSIONS;
use crate::*;

type OwnedRecord = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Vec<(Vec<u8>, Option<Vec<u8>>)>);

fn encode_batch(records: &[OwnedRecord]) -> Vec<u8> {
    let mut writer = BatchWriter::default();
    for (offset, (time, key, value, headers)) in (7..).zip(records) {
        let headers = headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
        let record = Record { timestamp: *time, key: key.as_deref(), value: value.as_deref(), headers };
        assert!(writer.push(offset, &record, usize::MAX));
    }
    writer.finish()
}

fn decode_batch(batch: Vec<u8>, bytes_max: usize) -> KafkaResult<Option<Vec<OwnedRecord>>> {
    let Some(records) = Batch::decode(&batch.into())?.decompress(bytes_max)? else { return Ok(None) };
    let mut all = Vec::new();
    let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    records.try_for_each(|record| {
        let headers = record.headers.iter().map(|(name, value)| (name.to_vec(), owned(*value))).collect();
        all.push((record.timestamp, owned(record.key), owned(record.value), headers));
        Ok(())
    })?;
    Ok(Some(all))
}

/// Replaces a batch's attributes and record bytes, and fixes up its length and CRC.
fn with_records(batch: &[u8], attributes: u8, records: &[u8]) -> Vec<u8> {
    let mut batch = [&batch[..61], records].concat();
    batch[22] = attributes;
    let len = u32::try_from(batch.len() - 12).unwrap();
    let crc = checksum(CrcAlgorithm::Crc32Iscsi, &batch[21..]);
    batch[8..12].copy_from_slice(&len.to_be_bytes());
    batch[17..21].copy_from_slice(&crc.to_be_bytes()[4..]);
    batch
}

fn compress_with_all_codecs(plain: &[u8]) -> [(u8, Vec<u8>); 5] {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    gzip.write_all(plain).unwrap();
    lz4.write_all(plain).unwrap();
    let block = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
    let blocks = plain
        .chunks(1000)
        .map(block)
        .flat_map(|block| [u32::try_from(block.len()).unwrap().to_be_bytes().to_vec(), block].concat());
    let framed = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".iter().copied().chain(blocks).collect();
    let zstd = zstd::stream::encode_all(plain, 1).unwrap();
    [(1, gzip.finish().unwrap()), (2, block(plain)), (2, framed), (3, lz4.finish().unwrap()), (4, zstd)]
}

#[test]
fn each_codec_decompresses_exactly_up_to_the_limit() {
    let records = vec![(5, None, Some(vec![b'x'; 5000]), Vec::new()); 3];
    let batch = encode_batch(&records);
    for (codec, compressed) in compress_with_all_codecs(&batch[61..]) {
        assert_eq!(
            decode_batch(with_records(&batch, codec, &compressed), batch.len() - 61),
            Ok(Some(records.clone())),
            "{codec}"
        );
        assert_eq!(
            decode_batch(with_records(&batch, codec, &compressed), batch.len() - 62),
            Ok(None),
            "{codec}"
        );
        assert!(
            decode_batch(with_records(&batch, codec, &compressed[..compressed.len() / 2]), 1 << 20).is_err(),
            "{codec}"
        );
    }
}

#[test]
fn an_inconsistent_batch_is_rejected() {
    let batch = encode_batch(&[(5, None, Some(b"{}".to_vec()), Vec::new())]);
    let code = |batch| decode_batch(batch, 1000).unwrap_err().code;
    let changed = |at: usize, byte| [&batch[..at], &[byte], &batch[at + 1..]].concat();
    assert_eq!(code(changed(16, 1)), ErrorCode::UnsupportedForMessageFormat);
    assert_eq!(code(changed(66, b'x')), ErrorCode::CorruptMessage);
    assert_eq!(code(with_records(&batch, 5, &batch[61..])), ErrorCode::UnsupportedCompressionType);
    let two = batch[61..].repeat(2);
    let many = changed(57, 0x7f);
    for wrong in [
        batch.repeat(2),
        with_records(&batch, 0x10, &batch[61..]),
        with_records(&batch, 0, &two),
        with_records(&many, 0, &two),
    ] {
        assert_eq!(code(wrong), ErrorCode::InvalidRecord);
    }
}

#[test]
fn a_batch_takes_no_record_beyond_its_size_limit() {
    let mut writer = BatchWriter::default();
    let record = Record { value: Some(b"abc"), ..Record::default() };
    assert!(!writer.push(0, &record, 70) && writer.is_empty());
    assert!(writer.push(0, &record, 71) && !writer.push(1, &record, 80));
    assert_eq!(writer.finish().len(), 71);
}

#[test]
fn a_count_from_the_wire_reserves_nothing() {
    let error = Request::decode(ApiKey::Metadata, 1, Bytes::from_static(b"\x7f\xff\xff\xff")).unwrap_err();
    assert!(error.message.contains("at most 20000 items"), "{error}");
}

#[test]
fn each_version_of_a_fetch_gives_its_topics_and_no_shorter_request_is_read() {
    for version in 4..=11 {
        let since = |first, bytes: &[u8]| if version >= first { bytes.to_vec() } else { Vec::new() };
        let partition = |number: u8| {
            let fields = [
                vec![0, 0, 0, number],
                since(9, &[0, 0, 0, 3]),
                7_i64.to_be_bytes().into(),
                since(5, &[9; 8]),
            ];
            [fields.concat(), vec![0, 0, 1, 0]].concat()
        };
        let topics = [
            b"\0\0\0\x02\0\x02\xc3\xa9\0\0\0\x02".into(),
            partition(5),
            partition(0),
            b"\0\x01b\0\0\0\0".into(),
        ];
        let body = Bytes::from([vec![0; 17], since(7, &[0; 8]), topics.concat()].concat());
        let Ok(Request::Fetch(FetchRequest { topics, .. })) =
            Request::decode(ApiKey::Fetch, version, body.clone())
        else {
            unreachable!("version {version} is offered");
        };
        let expected = FetchPartition {
            fetch_offset: 7,
            max_bytes: 256,
            current_leader_epoch: (version >= 9).then_some(3),
        };
        let read: Vec<_> =
            topics.iter().map(|topic| (topic.topic(), topic.deep_copy().partitions())).collect();
        assert_eq!(read, [("é", vec![(5, expected), (0, expected)]), ("b", Vec::new())]);
        assert!(
            (0..body.len()).all(|len| Request::decode(ApiKey::Fetch, version, body.slice(..len)).is_err())
        );
    }
}

#[test]
fn a_join_requires_a_member_id_from_version_4_and_the_error_carries_it() {
    for version in 0..=5 {
        let Ok(Request::JoinGroup(request)) = Request::decode(ApiKey::JoinGroup, version, vec![0; 20].into())
        else {
            unreachable!("version {version} is offered");
        };
        assert_eq!(request.requires_member_id, version >= 4);
    }
    let error = JoinGroupError { code: ErrorCode::MemberIdRequired, member_id: "m".to_owned() };
    assert_eq!(
        &Response::JoinGroup(Err(error)).encode(0, 4)[12..],
        b"\0\x4f\xff\xff\xff\xff\0\0\0\0\0\x01m\0\0\0\0"
    );
}

#[test]
fn a_leave_reports_a_members_error_at_the_top_only_before_version_3() {
    let error = ErrorCode::UnknownMemberId.with_message("");
    let of_member = Response::LeaveGroup(Ok(vec![("m".to_owned(), None, Err(error))]));
    assert_eq!(&of_member.encode(0, 2)[12..], b"\0\x19");
    assert_eq!(&of_member.encode(0, 3)[12..], b"\0\0\0\0\0\x01\0\x01m\xff\xff\0\x19");
    let of_group = Response::LeaveGroup(Err(ErrorCode::InvalidGroupId.with_message("")));
    assert_eq!(&of_group.encode(0, 2)[12..], b"\0\x18");
    assert_eq!(&of_group.encode(0, 3)[12..], b"\0\x18\0\0\0\0");
}

/// Generates mostly small bytes, so that they often form plausible lengths.
fn noise() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![6 => Just(0), 3 => 0..4_u8, 1 => any::<u8>()], 0..120)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn records_come_back_as_they_were_written(
        records in vec((any::<i64>(), of(noise()), of(noise()), vec((noise(), of(noise())), 0..2)), 1..3)
    ) {
        prop_assert_eq!(decode_batch(encode_batch(&records), usize::MAX), Ok(Some(records)));
    }

    #[test]
    fn any_request_is_read_or_refused_as_invalid(body in noise()) {
        for (api, min, max) in SUPPORTED_VERSIONS {
            for version in min..=max {
                let read = Request::decode(api, version, body.clone().into());
                if let Ok(Request::Fetch(request)) = &read {
                    prop_assert!(request.topics.iter().all(|topic| topic.partitions().len() < body.len()));
                }
                let code = read.err().map(|error| error.code);
                prop_assert!(matches!(code, None | Some(ErrorCode::InvalidRequest)));
            }
        }
    }

    #[test]
    fn any_records_are_read_or_refused_as_invalid(records in noise(), codec in 0..5_u8) {
        let code = decode_batch(with_records(&encode_batch(&[OwnedRecord::default()]), codec, &records), 1000).err().map(|error| error.code);
        prop_assert!(matches!(code, None | Some(ErrorCode::InvalidRecord)));
    }
}
