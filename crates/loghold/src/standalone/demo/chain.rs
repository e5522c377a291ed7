//! Generates a synthetic blockchain for the demo: hash-linked blocks with transactions, logs and traces, divided into
//! chunks. The output is deterministic.

use sha2::{Digest, Sha256};

use crate::standalone::demo::dataset::DemoChunk;

/// The number of blocks in a chunk.
const CHUNK_BLOCKS: u64 = 16;

/// The sizes of the chunks in KiB: a thirtieth of the sizes of ten real chunks, which differ by a factor of
/// hundreds.
const CHUNK_KIB: [u64; 10] = [12_700, 43, 11_760, 8_750, 140, 3_530, 1_830, 285, 1_340, 870];

/// The shares of logs and traces in a chunk's size, per mille. Transactions take the rest, and blocks add a little.
const LOGS_PER_MILLE: u64 = 300;
const TRACES_PER_MILLE: u64 = 450;

/// The approximate size of a line in each table.
const TRANSACTION_BYTES: u64 = 250;
const LOG_BYTES: u64 = 330;
const TRACE_BYTES: u64 = 230;

/// Returns the first `chunks` chunks of the chain.
pub(super) fn chain(chunks: u64) -> Vec<DemoChunk> {
    let mut parent = [0; 32];
    let chunks = (0..chunks).zip(CHUNK_KIB.into_iter().cycle()).map(|(chunk, kib)| {
        let blocks = chunk * CHUNK_BLOCKS..(chunk + 1) * CHUNK_BLOCKS;
        let mut tables = Tables::default();
        for number in blocks.clone() {
            parent = tables.add_block(number, &parent, kib * 1_024 / CHUNK_BLOCKS);
        }
        let Tables { blocks: headers, transactions, logs, traces } = tables;
        let files = [("blocks", headers), ("transactions", transactions), ("logs", logs), ("traces", traces)];
        let text = |lines: Vec<String>| lines.into_iter().map(|line| line + "\n").collect::<String>();
        let files = files.map(|(table, lines)| (format!("{table}.jsonl"), text(lines).into()));
        DemoChunk { blocks, files: files.into() }
    });
    chunks.collect()
}

/// The lines of each table.
#[derive(Default)]
struct Tables {
    blocks: Vec<String>,
    transactions: Vec<String>,
    logs: Vec<String>,
    traces: Vec<String>,
}

impl Tables {
    /// Adds a block with about `bytes` bytes in its tables, and returns its hash.
    fn add_block(&mut self, number: u64, parent: &[u8; 32], bytes: u64) -> [u8; 32] {
        let hash: [u8; 32] =
            Sha256::new().chain_update(parent).chain_update(number.to_le_bytes()).finalize().into();
        let transactions = bytes * (1_000 - LOGS_PER_MILLE - TRACES_PER_MILLE) / 1_000 / TRANSACTION_BYTES;
        let logs = bytes * LOGS_PER_MILLE / 1_000 / LOG_BYTES;
        let traces = bytes * TRACES_PER_MILLE / 1_000 / TRACE_BYTES;
        let hash_text = hex(&hash);
        let parent_text = hex(parent);
        let gas = transactions * 21_000 + logs * 375;
        self.blocks.push(format!(
r#"{{"number":{number},"hash":"{hash_text}","parent_hash":"{parent_text}","gas_used":{gas},"transaction_count":{transactions}}}"#
));

        let mut random = Xorshift(number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        for index in 0..transactions {
            let from = random.next();
            let to = random.next();
            let value = random.next();
            self.transactions.push(format!(
r#"{{"block_number":{number},"index":{index},"hash":"0x{from:016x}{to:016x}{value:016x}{index:016x}","from":"0x{from:040x}","to":"0x{to:040x}","value":"{value}","gas_used":21000}}"#
));
        }

        for index in 0..logs {
            let address = random.next();
            let topic = random.next();
            let data = random.next();
            self.logs.push(format!(
r#"{{"block_number":{number},"log_index":{index},"address":"0x{address:040x}","topics":["0x{topic:064x}"],"data":"0x{data:064x}{topic:064x}"}}"#
));
        }

        for index in 0..traces {
            let from = random.next();
            let to = random.next();
            let gas = random.next() % 1_000_000;
            self.traces.push(format!(
r#"{{"block_number":{number},"index":{index},"call":"delegate","from":"0x{from:040x}","to":"0x{to:040x}","gas":{gas},"input":"0x{to:016x}{from:016x}"}}"#
));
        }

        hash
    }
}

fn hex(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

/// A xorshift pseudorandom generator, for values that do not compress well.
struct Xorshift(u64);

impl Xorshift {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chain_is_linked_skewed_and_the_same_each_time() {
        let chunks = chain(3);
        let parents: Vec<String> = chunks
            .iter()
            .flat_map(|chunk| {
                String::from_utf8(chunk.files["blocks.jsonl"].to_vec())
                    .unwrap()
                    .lines()
                    .map(str::to_string)
                    .collect::<Vec<_>>()
            })
            .map(|line| serde_json::from_str::<serde_json::Value>(&line).unwrap())
            .scan(hex(&[0; 32]), |hash, block| {
                let is_linked = block["parent_hash"] == *hash;
                *hash = block["hash"].as_str().unwrap().to_string();
                Some(is_linked.to_string())
            })
            .collect();
        assert_eq!(parents, vec!["true"; 48]);
        let bytes = |chunk: &DemoChunk| chunk.bytes();
        assert!(bytes(&chunks[0]) > 100 * bytes(&chunks[1]));
        assert_eq!(chain(3)[2].files, chunks[2].files);
    }
}
