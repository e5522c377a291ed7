//! `RecordCursor`: follows a log record by record, and assigns each record to its block, for the sealer and for queries
//! of unsealed records. Depending on the plan, the block number comes from the record's id or from a JSON field.
//!
//! Blocks may be *linked*, as in a blockchain: each names the hash of the previous one, which the cursor verifies. A
//! *misfit* is a record without a valid block number, which goes to the rejected records. A *halt* is an error that
//! stops sealing, such as a broken link.

use std::sync::Arc;

use chunk_store::Halt;
use rtrans::{TransId, TypeNo};

use crate::inference::Shape;
use crate::plan::{Late, Numbering, Parent, Plan, Table};
use crate::values::envelope::Envelope;
use crate::values::json::Json;
use crate::values::json_path::{JsonPath, Keys};
use crate::values::value::{integer, preview};

/// Longer payloads are not parsed as JSON, because their parsed values would need many times their size.
const JSON_BYTES_MAX: usize = 16 << 20;

/// The highest block number. Tables store signed 64-bit integers, and a range ends one after its last block.
const BLOCK_MAX: u64 = i64::MAX as u64 - 1;

/// A record's parsed payload, or why it is not JSON. It is null if the plan does not need it.
pub(crate) type Document<'a> = Result<Json<'a>, String>;

/// The state after some records, from which the block of the next record follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordCursor {
    /// The block that the cursor has reached, which is the lowest one that the next record may have.
    current_block: u64,
    /// The hash of the last linked block.
    pub(crate) last_hash: Option<String>,
    /// Whether the current block is a duplicate of the last one, so that its records are rejected.
    is_repeated: bool,
    /// The offset that converts a record's id in the log to its id in the store. It is added modulo 2^64.
    shift: u64,
    /// Whether a halt only makes its record a misfit. Queries of unsealed records need this, because they must not
    /// fail.
    is_lenient: bool,
    /// For a lenient cursor: why a sealer would have stopped.
    pub(crate) halt: Option<Halt>,
    /// For a lenient cursor: whether the links or the numbers are broken, so that no later record has a block.
    is_broken: bool,
    /// For a table with an inferred schema: the current schema, once records have been added after the last chunk.
    pub(crate) shape: Option<Arc<Shape>>,
}

/// The block to which a record is assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AssignedBlock {
    pub(crate) block: u64,
    /// Why the record has no valid block number. It is then assigned to the current block.
    pub(crate) misfit: Option<String>,
}

/// Parses a payload if the plan needs its JSON for any purpose. Keeps only the top-level `keys`.
pub(crate) fn document<'a>(plan: &Plan, keys: &'a Keys, type_no: u32, bytes: &'a [u8]) -> Document<'a> {
    if plan.reads_json(type_no) {
        parse(Envelope::value_of(TypeNo(type_no), bytes), keys)
    } else {
        Ok(Json::Null)
    }
}

/// Like [`document`], but parses a payload only if the cursor needs it, for a block number or a link.
pub(crate) fn cursor_document<'a>(
    plan: &Plan,
    keys: &'a Keys,
    type_no: u32,
    bytes: &'a [u8],
) -> Document<'a> {
    if plan.has_block_fields(type_no) {
        parse(Envelope::value_of(TypeNo(type_no), bytes), keys)
    } else {
        Ok(Json::Null)
    }
}

/// Returns the top-level JSON keys that the cursor reads: those with block numbers and links.
pub(crate) fn cursor_keys(plan: &Plan) -> Keys {
    Keys::of(cursor_paths(plan))
}

/// Returns the top-level JSON keys that the cursor and the tables read. Unless a table keeps every record, the parser
/// is also asked for the names of all other keys, so that values that no column stores can be reported.
pub(crate) fn keys(plan: &Plan) -> Keys {
    let tables = plan.tables.iter().flat_map(Table::paths);
    let keys = Keys::of(cursor_paths(plan).chain(tables));
    if plan.keeps_records() { keys } else { keys.with_names() }
}

fn cursor_paths(plan: &Plan) -> impl Iterator<Item = &JsonPath> {
    let numbering = if let Numbering::Fields(fields) = &plan.numbering { fields.as_slice() } else { &[] };
    numbering.iter().chain(plan.parent.iter().flat_map(|parent| [&parent.hash, &parent.parent]))
}

fn parse<'a>(bytes: &'a [u8], keys: &'a Keys) -> Document<'a> {
    if bytes.len() > JSON_BYTES_MAX {
        return Err(format!(
            "{} bytes are more than the {JSON_BYTES_MAX} that are read as JSON",
            bytes.len()
        ));
    }
    Json::parse_keys(bytes, keys).map_err(|error| format!("no JSON: {error}"))
}

impl RecordCursor {
    /// Begins at the first block of a plan, or after the last sealed block.
    pub(crate) fn new(current_block: u64, last_hash: Option<String>) -> RecordCursor {
        RecordCursor {
            current_block,
            last_hash,
            is_repeated: false,
            shift: 0,
            is_lenient: false,
            halt: None,
            is_broken: false,
            shape: None,
        }
    }

    /// Returns this cursor for a log whose ids differ from the store's record numbers by `shift`.
    pub(crate) fn shifted(self, shift: u64) -> RecordCursor {
        RecordCursor { shift, ..self }
    }

    /// Returns a cursor that reports misfits instead of failing.
    pub(crate) fn lenient(self) -> RecordCursor {
        RecordCursor { is_lenient: true, ..self }
    }

    /// Advances to a block that a later record names. Records without a block number are then assigned to it.
    pub(crate) fn reach(&mut self, block: u64) {
        self.current_block = self.current_block.max(block);
    }

    /// Returns the block number that a record's fields name. Returns `None` if they name none, or an earlier block than
    /// the current one.
    pub(crate) fn names(&self, plan: &Plan, document: &Document<'_>) -> Option<u64> {
        let Numbering::Fields(fields) = &plan.numbering else { return None };
        named_block(fields, document).ok().filter(|block| *block >= self.current_block)
    }

    /// Finds the block of the next record, and checks its link.
    #[inline]
    pub(crate) fn step(
        &mut self,
        plan: &Plan,
        id: TransId,
        type_no: u32,
        document: &Document<'_>,
    ) -> Result<AssignedBlock, Halt> {
        // The fast path: in most plans each record is a block, and there are no links.
        if matches!((&plan.numbering, &plan.parent), (Numbering::OnePerBlock, None))
            && !self.is_broken
            && let Some(block) = self.block_of_id(plan, id).filter(|block| *block >= self.current_block)
        {
            self.current_block = block;
            return Ok(AssignedBlock { block, misfit: None });
        }
        self.step_general(plan, id, type_no, document)
    }

    /// Returns a record's block under `one-per-block` numbering, unless the number would be too large.
    #[inline]
    fn block_of_id(&self, plan: &Plan, id: TransId) -> Option<u64> {
        let block = plan.first_block.checked_add(id.get().wrapping_add(self.shift).saturating_sub(1));
        block.filter(|block| *block <= BLOCK_MAX)
    }

    /// The general path of [`RecordCursor::step`]. A lenient cursor turns each halt into a misfit here.
    fn step_general(
        &mut self,
        plan: &Plan,
        id: TransId,
        type_no: u32,
        document: &Document<'_>,
    ) -> Result<AssignedBlock, Halt> {
        if let Some(halt) = self.halt.as_ref().filter(|_| self.is_broken) {
            return Ok(AssignedBlock {
                block: self.current_block,
                misfit: Some(format!("sealing stops before it: {halt}")),
            });
        }

        match self.step_strictly(plan, id, type_no, document) {
            Err(halt) if self.is_lenient => {
                let misfit = Some(halt.to_string());
                // A record with too low a number affects only itself. Any other halt affects all later records.
                self.is_broken = !matches!(halt, Halt::NumberFell { .. });
                if self.halt.is_none() || self.is_broken {
                    self.halt = Some(halt);
                }
                Ok(AssignedBlock { block: self.current_block, misfit })
            }
            assigned => assigned,
        }
    }

    /// Finds the block of the next record and checks its link. Returns each halt as an error, even if the cursor is
    /// lenient.
    fn step_strictly(
        &mut self,
        plan: &Plan,
        id: TransId,
        type_no: u32,
        document: &Document<'_>,
    ) -> Result<AssignedBlock, Halt> {
        let previous_block = self.current_block;
        let mut assigned = self.step_unlinked(plan, id, document)?;
        // A duplicate block ends where the next block begins.
        self.is_repeated &= assigned.block == previous_block;

        if let (Some(parent), Ok(value), None) = (&plan.parent, document, &assigned.misfit) {
            let text_at = |field: &JsonPath| field.find(value).and_then(Json::text);
            // A block's other records, such as transactions, may have its hash too. The block's own record names a
            // parent.
            let is_block_record =
                parent.type_no.map_or(text_at(&parent.parent).is_some(), |block_type| block_type == type_no);
            let repeats_last_hash =
                text_at(&parent.hash).is_some_and(|hash| self.last_hash.as_deref() == Some(hash));
            if plan.late == Late::Reject && is_block_record && repeats_last_hash {
                self.is_repeated = true;
            } else {
                self.check_link(parent, id, type_no, value, assigned.block)?;
            }
        }

        if self.is_repeated && assigned.misfit.is_none() {
            assigned.misfit = Some(format!("block {} was there before", assigned.block));
        }
        Ok(assigned)
    }

    /// Finds the block of the next record without checking its link.
    pub(crate) fn step_unlinked(
        &mut self,
        plan: &Plan,
        id: TransId,
        document: &Document<'_>,
    ) -> Result<AssignedBlock, Halt> {
        let assigned = match &plan.numbering {
            Numbering::OnePerBlock => AssignedBlock {
                block: self.block_of_id(plan, id).ok_or(Halt::NumberTooLarge { id })?,
                misfit: None,
            },
            Numbering::Fields(fields) => match named_block(fields, document) {
                Ok(block) if block < self.current_block && plan.late == Late::Reject => {
                    let misfit =
                        format!("it names block {block}, and {} was reached before it", self.current_block);
                    AssignedBlock { block: self.current_block, misfit: Some(misfit) }
                }
                Ok(block) => AssignedBlock { block, misfit: None },
                Err(misfit) => AssignedBlock { block: self.current_block, misfit: Some(misfit) },
            },
        };

        if assigned.block < self.current_block {
            return Err(Halt::NumberFell { id, found: assigned.block, least: self.current_block });
        }
        self.current_block = assigned.block;
        Ok(assigned)
    }

    /// Checks that a block's parent hash is that of the last block, and remembers its own hash.
    fn check_link(
        &mut self,
        fields: &Parent,
        id: TransId,
        type_no: u32,
        value: &Json<'_>,
        block: u64,
    ) -> Result<(), Halt> {
        if fields.type_no.is_some_and(|block_type| block_type != type_no) {
            return Ok(());
        }

        let text_at = |field: &JsonPath| field.find(value).and_then(Json::text);
        let (hash, parent) = match (text_at(&fields.hash), text_at(&fields.parent)) {
            (Some(hash), Some(parent)) => (hash, parent),
            // A block without these fields breaks the chain as much as a wrong parent does.
            (_, parent) if fields.type_no.is_some() => ("", parent.unwrap_or("nothing")),
            _ => return Ok(()),
        };

        if let Some(expected) = &self.last_hash
            && !expected.eq_ignore_ascii_case(parent)
        {
            let expected = expected.clone();
            let found = parent.to_owned();
            return Err(Halt::ParentDiffers { block, id, expected, found });
        }
        self.last_hash = Some(hash.to_owned());
        Ok(())
    }
}

/// Returns the block that a record names, or why it names none.
fn named_block(fields: &[JsonPath], document: &Document<'_>) -> Result<u64, String> {
    let document = document.as_ref().map_err(String::clone)?;
    let Some((field, value)) = fields.iter().find_map(|field| Some((field, field.find(document)?))) else {
        let names: Vec<&str> = fields.iter().map(JsonPath::as_str).collect();
        return Err(format!("it names no block: there is no {}", names.join(" or ")));
    };
    let number = integer(value).and_then(|number| u64::try_from(number).ok());
    let number = number.filter(|number| *number <= BLOCK_MAX);
    number.ok_or_else(|| format!("it names no block: {} is {}", field.as_str(), preview(value)))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn plan(numbering: &str) -> Plan {
        Plan::parse(&format!(
            "dataset = 'a'\nstore = 'file:///a'\nfirst_block = 5\nnumbering = {numbering}\nfinality = {{ lag = 0 }}\n\
             parent = {{ hash = 'h', parent = 'p' }}\n[[table]]\nfile = 'r.parquet'\ncolumns = 'raw'\n"
        ))
        .unwrap()
    }

    fn cursor(plan: &Plan, payloads: &[&str]) -> Result<Vec<(u64, bool)>, Halt> {
        let mut cursor = RecordCursor::new(plan.first_block, None);
        let keys = keys(plan);
        let mut assigned = Vec::new();
        for (id, payload) in (1..).filter_map(TransId::new).zip(payloads) {
            let document = document(plan, &keys, 0, payload.as_bytes());
            let step = cursor.step(plan, id, 0, &document)?;
            assigned.push((step.block, step.misfit.is_some()));
        }
        Ok(assigned)
    }

    #[test]
    fn each_record_is_a_block_when_the_plan_says_so() {
        assert_eq!(cursor(&plan("'one-per-block'"), &["a", "{}"]), Ok(vec![(5, false), (6, false)]));
    }

    #[test]
    fn numbers_may_have_holes_and_misfits_belong_to_the_block_before() {
        let plan = plan("{ field = ['n', 'm'] }");
        let assigned = cursor(&plan, &["?", r#"{"n":7}"#, r#"{"m":"0x7"}"#, "{}", r#"{"n":20}"#]);
        assert_eq!(assigned, Ok(vec![(5, true), (7, false), (7, false), (7, true), (20, false)]));
    }

    #[test]
    fn a_number_that_falls_stops_the_cursor() {
        let plan = plan("{ field = 'n' }");
        let id = TransId::new(2).unwrap();
        let halt = Halt::NumberFell { id, found: 6, least: 7 };
        assert_eq!(cursor(&plan, &[r#"{"n":7}"#, r#"{"n":6}"#]), Err(halt));
        let id = TransId::FIRST;
        assert_eq!(cursor(&plan, &[r#"{"n":4}"#]), Err(Halt::NumberFell { id, found: 4, least: 5 }));
    }

    #[test]
    fn a_lenient_cursor_loses_one_late_record_and_all_records_after_a_broken_link() {
        let plan = plan("{ field = 'n' }");
        let keys = keys(&plan);
        let mut cursor = RecordCursor::new(0, None).lenient();
        let payloads = [
            r#"{"n":7}"#,
            r#"{"n":6}"#,
            r#"{"n":8,"h":"a","p":"x"}"#,
            r#"{"n":9,"h":"b","p":"c"}"#,
            r#"{"n":10}"#,
        ];
        let misfits = (1..).filter_map(TransId::new).zip(payloads).map(|(id, payload)| {
            cursor
                .step(&plan, id, 0, &document(&plan, &keys, 0, payload.as_bytes()))
                .unwrap()
                .misfit
                .is_some()
        });
        assert_eq!(misfits.collect::<Vec<_>>(), [false, true, false, true, true]);
        assert_matches!(cursor.halt, Some(Halt::ParentDiffers { block: 9, .. }));
    }

    #[test]
    fn a_block_that_names_another_parent_stops_the_cursor() {
        let plan = plan("'one-per-block'");
        assert!(cursor(&plan, &[r#"{"h":"0xa","p":"x"}"#, "{}", r#"{"h":"b","p":"0xA"}"#]).is_ok());
        let halt = cursor(&plan, &[r#"{"h":"a","p":"x"}"#, r#"{"h":"b","p":"c"}"#]).unwrap_err();
        let id = TransId::new(2).unwrap();
        assert_eq!(halt, Halt::ParentDiffers { block: 6, id, expected: "a".into(), found: "c".into() });
    }

    #[test]
    fn a_block_that_comes_again_is_a_misfit_and_records_that_name_its_hash_are_not() {
        let plan = Plan { late: Late::Reject, ..plan("{ field = 'n' }") };
        let block = r#"{"n":7,"h":"a","p":"x"}"#;
        let transaction = r#"{"n":7,"h":"a","tx":1}"#;
        let assigned = cursor(&plan, &[block, transaction, block, r#"{"n":8,"h":"b","p":"a"}"#]);
        assert_eq!(assigned, Ok(vec![(7, false), (7, false), (7, true), (8, false)]));
    }

    #[test]
    fn deep_and_large_documents_are_misfits_and_no_harm() {
        let plan = plan("{ field = 'n' }");
        let deep = "[".repeat(100_000);
        assert_eq!(cursor(&plan, &[&deep]), Ok(vec![(5, true)]));
        let large = vec![b' '; JSON_BYTES_MAX + 1];
        assert!(document(&plan, &Keys::All, 0, &large).unwrap_err().contains("bytes are more"));
    }
}
