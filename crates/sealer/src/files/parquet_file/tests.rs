//! Tests with many kinds of columns, and with rows that arrive in different batches.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::builder::{Float64Builder, ListBuilder, StringBuilder};
use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, StringArray, UInt64Array,
};
use arrow_schema::Field;
use arrow_select::concat::concat_batches;
use block_checksums::Checksums;
use chunk_store::FileKind;
use host::sim::{Random, SimDisk};
use parquet::arrow::{ArrowWriter, PARQUET_FIELD_ID_META_KEY};
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaDataReader};

use super::*;
use crate::files::scratch::Scratch;

/// Returns rows with all kinds of columns. Some columns are null in places, at the beginning, or everywhere.
fn rows(count: u32) -> RecordBatch {
    let numbers = || 0..u64::from(count);
    let texts = |text: fn(u64) -> Option<String>| numbers().map(text).collect::<StringArray>();
    let mut tags = ListBuilder::new(StringBuilder::new());
    let mut hashes = ListBuilder::new(StringBuilder::new());
    for row in numbers() {
        tags.append_value((0..row % 3).map(|tag| Some(format!("tag {tag}"))));
        hashes.append_option((row % 5 > 0).then(|| [Some(format!("{:032x}", row * row))]));
    }
    let days = (0..count).map(|row| i32::try_from(row / 1_000).unwrap());
    let wei = Decimal128Array::from_iter_values(numbers().map(i128::from));
    let hash = numbers().map(|row| (row % 2 == 0).then(|| row.to_le_bytes()));
    let columns: [(&str, ArrayRef); 13] = [
        ("block_number", Arc::new(UInt64Array::from_iter_values(numbers().map(|row| row / 7)))),
        ("transid", Arc::new(UInt64Array::from_iter_values(numbers()))),
        ("price", Arc::new(Float64Array::from_iter_values((0..count).map(|row| f64::from(row) / 8.0)))),
        ("kind", Arc::new(texts(|row| Some(format!("kind {}", row % 3))))),
        ("note", Arc::new(texts(|row| Some(format!("note {row}"))))),
        ("hash", Arc::new(hash.collect::<BinaryArray>())),
        ("late", Arc::new(texts(|row| (row > 9_000).then(|| format!("late {row}"))))),
        ("never", Arc::new(Float64Array::new_null(numbers().count()))),
        ("day", Arc::new(Date32Array::from_iter_values(days))),
        ("wei", Arc::new(wei.with_precision_and_scale(38, 0).unwrap())),
        ("is_good", Arc::new(numbers().map(|row| Some(row % 2 == 0)).collect::<BooleanArray>())),
        ("tags", Arc::new(tags.finish())),
        ("hashes", Arc::new(hashes.finish())),
    ];
    RecordBatch::try_from_iter(columns).unwrap()
}

fn file(batches: &[RecordBatch]) -> Bytes {
    let mut encoder = Encoder::new("t", batches[0].schema());
    for batch in batches {
        encoder.add(batch).unwrap();
    }
    encoder.finish().unwrap().0
}

#[test]
fn a_file_is_the_same_whether_its_prefix_is_spilled_or_the_disk_is_full() {
    let mut dice = Random::new(1);
    let noise = (0..300_000).map(|_| [(); 3].map(|()| dice.below(u64::MAX).to_le_bytes()).concat());
    let columns: [(&str, ArrayRef); 3] = [
        ("transid", Arc::new(UInt64Array::from_iter_values(0..300_000))),
        ("noise", Arc::new(BinaryArray::from_iter_values(noise))),
        ("price", Arc::new(Float64Array::from_value(0.5, 300_000))),
    ];
    let rows = RecordBatch::try_from_iter(columns).unwrap();
    let whole = file(std::slice::from_ref(&rows));
    let entry = SpilledPrefix::default().entry(&whole, FileKind::Table, 300_000);
    assert_eq!(entry.blake3, blake3::hash(&whole).to_string());
    let with_room = |bytes| {
        let sim = SimDisk::new(1);
        sim.capacity(bytes);
        Scratch::on_disk(sim.disk(), 1 << 30).unwrap()
    };
    for (scratch, has_disk) in
        [(with_room(2 << 30), true), (with_room(1 << 29), false), (Scratch::in_memory(0), false)]
    {
        let mut encoder =
            Encoder::new("t", rows.schema()).with_prefix(SpilledPrefix::new(Some(scratch.clone())));
        encoder.add(&rows).unwrap();
        let EncodedFile { prefix, rest, rows: count } = encoder.finish_with_prefix().unwrap();
        assert_eq!((rest.len() < whole.len() / 4, scratch.memory_bytes()), (has_disk, 0));
        assert_eq!(prefix.entry(&rest, FileKind::Table, count), entry);
        assert!(prefix.pieces().map(Result::unwrap).chain([rest]).collect::<Vec<_>>().concat() == whole);
        drop(prefix);
        assert_eq!(scratch.disk_bytes(), 0);
    }
}

fn metadata(file: &Bytes) -> ParquetMetaData {
    let mut reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Required);
    reader.try_parse(file).unwrap();
    reader.finish().unwrap()
}

#[test]
fn readers_from_before_2026_can_take_a_file_and_newer_ones_find_all_of_it() {
    for count in [0, 1, 70_000] {
        let rows = rows(count);
        let file = file(std::slice::from_ref(&rows));
        let metadata = metadata(&file);
        let orders = metadata.file_metadata().column_orders().unwrap();
        assert!(orders.iter().all(|order| matches!(order, ColumnOrder::TYPE_DEFINED_ORDER(_))), "{orders:?}");
        for column in columns(&metadata) {
            let start = usize::try_from(column.column_index_offset().unwrap()).unwrap();
            assert_eq!(file[start + 1] & 0x0f, 1, "{}", column.column_path());
        }
        let read = reader("t", file).unwrap().collect::<Result<Vec<_>, _>>().unwrap();
        assert_eq!(concat_batches(&rows.schema(), &read).unwrap().columns(), rows.columns());
    }
}

#[test]
fn what_does_not_look_as_expected_is_refused() {
    let mut writer = ArrowWriter::try_new(Vec::new(), rows(1).schema(), None).unwrap();
    writer.write(&rows(1)).unwrap();
    let metadata = writer.finish().unwrap();
    let mut bytes = mem::take(writer.inner_mut());
    assert_eq!(
        patch_for_older_readers(0, &mut bytes.clone()[1..], &metadata),
        None,
        "the page index is elsewhere"
    );
    assert_eq!(patch_for_older_readers(0, &mut bytes, &metadata), Some(()));
    assert_eq!(patch_for_older_readers(0, &mut bytes, &metadata), None, "it was told already");
    assert_eq!(patch_for_older_readers(0, &mut [], &metadata), None);
}

#[test]
fn only_values_that_repeat_have_a_dictionary() {
    let metadata = metadata(&file(&[rows(20_000)]));
    let listed =
        metadata.row_group(0).columns().iter().filter(|column| column.dictionary_page_offset().is_some());
    let listed: Vec<String> = listed.map(|column| column.column_path().string()).collect();
    // `late` is null in the first rows, and `never` has no values that could be in a dictionary.
    assert_eq!(listed, ["block_number", "kind", "late", "day", "tags.list.item"]);
}

#[test]
fn the_same_rows_make_the_same_bytes_however_they_come() {
    let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut dice = Random::new(seed);
    let long: ArrayRef = Arc::new(StringArray::from_iter_values((0..3_000).map(|_| {
        let length = if dice.once_in(5) { 20_000 } else { 20 };
        format!("{:length$}", dice.next())
    })));
    for rows in [rows(20_000), RecordBatch::try_from_iter([("long", long)]).unwrap()] {
        let whole = file(std::slice::from_ref(&rows));
        let mut batches = Vec::new();
        let mut start = 0;
        while start < rows.num_rows() {
            let count = usize::try_from(dice.below(7_000)).unwrap().min(rows.num_rows() - start);
            batches.push(rows.slice(start, count));
            start += count;
        }
        assert!(file(&batches) == whole, "seed {seed}");
    }
}

/// Returns how many rows each portion has, and how many are left.
fn lengths(column: ArrayRef) -> (Vec<usize>, usize) {
    let batch = RecordBatch::try_from_iter([("a", column)]).unwrap();
    let mut portions = Portions::new(batch.schema());
    let whole = portions.add(&batch).unwrap().iter().map(RecordBatch::num_rows).collect();
    (whole, portions.take().unwrap().num_rows())
}

#[test]
fn a_portion_ends_with_its_rows_or_with_its_bytes() {
    let numbers = UInt64Array::from_iter_values(0..20_000);
    assert_eq!(lengths(Arc::new(numbers)), (vec![PORTION_ROWS, PORTION_ROWS], 20_000 - 2 * PORTION_ROWS));
    let half = "x".repeat(PORTION_BYTES / 2);
    let mut lists = ListBuilder::new(StringBuilder::new());
    let texts = ["", &half, "", &half, "", &half, ""];
    assert_eq!(lengths(Arc::new(StringArray::from(texts.to_vec()))), (vec![4], 3));
    for text in &texts {
        lists.append_value([Some(text), None]);
    }
    assert_eq!(lengths(Arc::new(lists.finish())), (vec![4], 3));
}

#[test]
fn a_wide_file_is_read_in_small_batches() {
    let nulls: ArrayRef = Arc::new(Float64Array::new_null(PORTION_ROWS));
    let columns = (0..1_000).map(|number| (format!("key {number}"), ArrayRef::clone(&nulls)));
    let rows = RecordBatch::try_from_iter(columns).unwrap();
    let mut encoder = Encoder::of_shape("wide", rows.schema()).short(true);
    encoder.add(&rows).unwrap();
    let batches = reader("wide", encoder.finish().unwrap().0).unwrap().map(Result::unwrap);
    let (lengths, sizes): (Vec<_>, Vec<_>) =
        batches.map(|batch| (batch.num_rows(), batch.get_array_memory_size())).unzip();
    assert_eq!(lengths.iter().sum::<usize>(), PORTION_ROWS);
    assert!(sizes.iter().all(|bytes| *bytes < 2 * PORTION_BYTES), "{sizes:?}");
}

#[test]
fn a_wide_row_group_has_more_rows_than_its_buffer_could_hold_uncompressed() {
    const ROWS: u32 = 20_000;
    let kinds = rows(ROWS);
    // The first rows suggest a dictionary.
    let lines = StringArray::from_iter_values((0..ROWS).map(|row| format!("{:2000}", row.max(5000))));
    let nulls: ArrayRef = Arc::new(Float64Array::new_null(ROWS as usize));
    let columns = [kinds.columns(), &[Arc::new(lines) as ArrayRef], &vec![nulls; 60]].concat();
    let field = |(id, column): (usize, &ArrayRef)| {
        let metadata = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
        Field::new(format!("column {id}"), column.data_type().clone(), true).with_metadata(metadata)
    };
    let schema = Arc::new(Schema::new((1..).zip(&columns).map(field).collect::<Vec<_>>()));
    let rows = RecordBatch::try_new(schema, columns).unwrap();

    let mut encoder = Encoder::of_shape("wide", rows.schema());
    encoder.add(&rows).unwrap();
    let file = encoder.finish().unwrap().0;
    let footer = ParquetMetaDataReader::new().parse_and_finish(&file).unwrap();
    let [group] = footer.row_groups() else { panic!("{} row groups", footer.num_row_groups()) };
    let has_dictionary = |column: usize| group.column(column).dictionary_page_offset().is_some();
    assert!(has_dictionary(3) && !has_dictionary(kinds.num_columns()));
    let batches: Vec<RecordBatch> = reader("wide", file).unwrap().map(Result::unwrap).collect();
    assert_eq!(concat_batches(&rows.schema(), &batches).unwrap().columns(), rows.columns());
}

#[test]
fn long_texts_and_lists_are_read_in_small_batches_though_their_file_is_tiny() {
    const ROWS: usize = 1_200;
    let text = "a".repeat(20_000);
    let mut lists = ListBuilder::new(Float64Builder::new());
    lists.extend((0..ROWS).map(|_| Some(vec![Some(1.0); 2_000])));
    let columns: [ArrayRef; 2] =
        [Arc::new(StringArray::from_iter_values([&text; ROWS])), Arc::new(lists.finish())];
    for column in columns {
        let rows = RecordBatch::try_from_iter([("long", column)]).unwrap();
        let mut encoder = Encoder::of_shape("long", rows.schema());
        encoder.add(&rows).unwrap();
        let file = encoder.finish().unwrap().0;
        assert!(file.len() < 100_000, "{}", file.len());
        let batches: Vec<RecordBatch> = reader("long", file).unwrap().map(Result::unwrap).collect();
        for batch in &batches {
            let bytes = batch.column(0).to_data().get_slice_memory_size().unwrap();
            assert!(bytes < PORTION_BYTES + PORTION_BYTES / 8, "{bytes} bytes of {}", rows.schema());
        }
        assert_eq!(concat_batches(&rows.schema(), &batches).unwrap().columns(), rows.columns());
    }
}

#[test]
fn each_page_has_a_checksum_and_the_block_checksums_miss_no_flipped_bit() {
    let intact = file(&[rows(9_000)]);
    let len = intact.len() as u64;
    let verify = |bytes: &Bytes, range: Range<u64>| {
        let place = Checksums::locate(bytes, len)?;
        let part = |range: Range<u64>| {
            bytes.slice(usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap())
        };
        let checksums = Checksums::parse(&part(place.clone()), place.end, len)?;
        checksums
            .map(|checksums| checksums.verified(&range, &part(checksums.blocks_around(&range))))
            .transpose()
    };
    assert_eq!(verify(&intact, 0..len), Ok(Some(intact.clone())));
    let table_end = Checksums::locate(&intact, len).unwrap().end;
    let flip = |at: u64, bit: u64| {
        let mut bytes = intact.to_vec();
        bytes[usize::try_from(at).unwrap()] ^= 1 << bit;
        Bytes::from(bytes)
    };

    // A flip in the magic number hides the table, and changes nothing else.
    let mut random = Random::new(1);
    for at in (0..1000).map(|_| random.below(len)).filter(|at| !(table_end - 8..table_end).contains(at)) {
        assert!(verify(&flip(at, at % 8), 0..len).is_err(), "byte {at}");
    }

    for column in columns(&metadata(&intact)) {
        let (start, bytes) = column.byte_range();
        for end in
            [column.data_page_offset().cast_unsigned(), start + bytes].into_iter().filter(|end| *end > start)
        {
            let error = reader("t", flip(end - 1, 0)).unwrap().find_map(Result::err).unwrap();
            assert!(error.to_string().contains("CRC"), "{error}");
        }
    }
}
