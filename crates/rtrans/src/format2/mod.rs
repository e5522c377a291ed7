//! Format 2, the default layout of a log on disk. Its data files (*segments*) are the only source of truth: a commit
//! needs one fsync, and indexes can be rebuilt. See `docs/formats/log-2.md`.
//!
//! A data file is a header and a sequence of *batches*, each written atomically. A batch has *frames* (records with
//! their lengths and checksums) and *controls* (changes to the log's metadata, such as a consumer's position).
//! `writer` appends batches, `segments` reads them, and `recover` finds the end of the log after a crash.

pub(crate) mod absent;
mod audit;
mod batch;
mod batch_scanner;
mod disk_usage;
mod index_file;
pub(crate) mod jobs;
pub(crate) mod pool;
mod recover;
mod segment;
mod segment_header;
mod segments;
mod select;
mod table;
mod tail_reader;
pub(crate) mod writer;

pub(crate) use audit::{audit, has_files, lens, metadata_crc, rebuild_index, snapshot};
pub(crate) use segments::SegmentSet;
pub(crate) use tail_reader::TailReader;
pub(crate) use writer::Writer;

#[cfg(test)]
mod tests {
    use super::batch::{BatchStamp, encode};
    use super::segment_header::SegmentHeader;

    use crate::codec::Codec;
    use crate::control::Control;
    use crate::frame::PendingBatch;
    use crate::frame::UnframedRecord;
    use crate::parameters::Parameters;

    const DOCUMENT: &str = include_str!("../../../../docs/formats/log-2.md");

    /// The bytes of the example in the document, line by line with their offsets.
    fn bytes_in_document() -> Vec<u8> {
        let example =
            DOCUMENT.split("```hex\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap_or_default();
        let mut bytes = Vec::new();
        for line in example.lines() {
            let (offset, rest) = line.split_once("  ").expect("each line has an offset");
            assert_eq!(usize::from_str_radix(offset, 16).ok(), Some(bytes.len()), "{line}");
            let words = rest.split("  ").next().unwrap_or_default();
            bytes.extend(words.split(' ').map(|word| u8::from_str_radix(word, 16).expect("two hex digits")));
        }
        bytes
    }

    /// A data file with its header, the snapshot of the log's state, and a batch of two records.
    fn example() -> Vec<u8> {
        let header = SegmentHeader {
            codec: 0,
            metadata_crc: Parameters::format_2().checksum(),
            log_id: 0x1111_1111_1111_1111,
            number: 0,
            generation: 0x2222_2222_2222_2222,
            first: 1,
            first_seq: 1,
            durable_seq: 0,
            created_at: 1_700_000_000_000_000,
            key_id: 0,
        };
        let stamp = |seq, durable_upto| BatchStamp {
            generation: header.generation,
            seq,
            durable_upto,
            codec: Codec::None,
        };
        let mut first_batch = PendingBatch::new(1, Vec::new(), Vec::new());
        first_batch.controls = vec![Control::First(1), Control::Finalized(0), Control::Epoch(0)];
        let mut records = PendingBatch::new(1, Vec::new(), Vec::new());
        records.push(&UnframedRecord::new(7, b"hello"));
        records.push(&UnframedRecord::new(8, b""));
        records.appended_at = 1_700_000_000_000_001;
        let mut bytes = header.encode().to_vec();
        encode(&mut first_batch, stamp(1, 0));
        encode(&mut records, stamp(2, 0));
        for batch in [first_batch, records] {
            bytes.extend_from_slice(&batch.buffer);
            bytes.resize(bytes.len().next_multiple_of(8), 0);
        }
        bytes
    }

    #[test]
    fn the_example_in_the_format_document_is_what_is_written() {
        let written = example();
        let documented = bytes_in_document();
        let dump: Vec<String> = written
            .chunks(16)
            .enumerate()
            .map(|(row, bytes)| {
                let words: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                format!("{:04x}  {}", row * 16, words.join(" "))
            })
            .collect();
        assert!(written == documented, "docs/formats/log-2.md should say:\n{}", dump.join("\n"));
    }
}
