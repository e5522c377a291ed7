//! Fuzzes the page decoder. `LOGHOLD_FUZZ_SECONDS` makes it go on for that long.
#![cfg(test)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use datafusion::arrow::array::{
    Array, ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int64Array,
    RecordBatch, StringArray,
};
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::Encoding;
use datafusion::parquet::column::page::Page;
use datafusion::parquet::file::properties::{WriterProperties, WriterVersion};
use datafusion::parquet::file::reader::{FileReader, SerializedFileReader};
use engine_rows::PageDecoder;
use host::sim::Random;

const COLUMNS_MIN: usize = 300;
const MUTATIONS_PER_PAGE: usize = 10;

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

/// Returns a column with runs, NULLs, and any number of distinct values.
fn column(random: &mut Random) -> ArrayRef {
    let distinct = 1 << random.below(11);
    let [null_odds, change_odds] = [[1, 2, 10, u64::MAX][below(random, 4)], 1 + random.below(2) * 20];
    let mut last = None;
    let mut next = |_| {
        if random.once_in(change_odds) {
            last = (!random.once_in(null_odds))
                .then(|| random.below(distinct).wrapping_mul(0x9e37_79b9_7f4a_7c15).cast_signed());
        }
        last
    };
    let numbers: Vec<_> = (0..700).map(&mut next).collect();
    let numbers = numbers.into_iter().take(1 + below(random, 700));

    match random.below(7) {
        0 => Arc::new(numbers.collect::<Int64Array>()),
        1 => Arc::new(
            numbers.map(|it| it.map(|it| f64::from_bits(it.cast_unsigned()))).collect::<Float64Array>(),
        ),
        2 => Arc::new(numbers.map(|it| it.map(|it| it < 0)).collect::<BooleanArray>()),
        3 => Arc::new(
            numbers.map(|it| it.and_then(|it| i32::try_from(it >> 32).ok())).collect::<Date32Array>(),
        ),
        4 => Arc::new(numbers.map(|it| it.map(|it| i128::from(it) << 40)).collect::<Decimal128Array>()),
        5 => Arc::new(numbers.map(|it| it.map(i64::to_le_bytes)).collect::<BinaryArray>()),
        _ => Arc::new(
            numbers
                .map(|it| it.map(|it| format!("ä{it}€").repeat(usize::from(it != 0))))
                .collect::<StringArray>(),
        ),
    }
}

fn write(values: &ArrayRef, random: &mut Random) -> Bytes {
    let has_deltas = values.as_any().is::<Int64Array>() && random.once_in(2);
    let properties = WriterProperties::builder()
        .set_writer_version(if random.once_in(2) {
            WriterVersion::PARQUET_1_0
        } else {
            WriterVersion::PARQUET_2_0
        })
        .set_encoding(if has_deltas { Encoding::DELTA_BINARY_PACKED } else { Encoding::PLAIN })
        .set_dictionary_enabled(!random.once_in(3))
        .set_dictionary_page_size_limit(1 << (6 + random.below(10)))
        .set_write_batch_size(100)
        .set_data_page_row_count_limit(100 + below(random, 600));
    let batch = RecordBatch::try_from_iter([("value", Arc::clone(values))]).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    writer.into_inner().unwrap().into()
}

fn mutated(page: &Page, random: &mut Random) -> Page {
    let mut page = page.clone();
    let (Page::DataPage { buf, num_values, .. }
    | Page::DataPageV2 { buf, num_values, .. }
    | Page::DictionaryPage { buf, num_values, .. }) = &mut page;

    let mut bytes = buf.to_vec();
    for _ in 0..=random.below(3) {
        // Headers are at the start.
        let reach = if random.once_in(2) { bytes.len().min(24) } else { bytes.len() };
        let position = below(random, reach + 1);
        match (random.below(6), bytes.get_mut(position)) {
            (0, _) => bytes.truncate(position),
            (1, _) => bytes.insert(position, 0xff),
            (2, _) => *num_values = u32::try_from(random.below(2000)).unwrap(),
            (3, Some(byte)) => *byte ^= 1 << random.below(8),
            (_, Some(byte)) => *byte = random.next().to_le_bytes()[0],
            _ => {}
        }
    }
    *buf = bytes.into();
    page
}

/// Returns the number of mutated pages.
fn check_column(random: &mut Random) -> usize {
    let values = column(random);
    let file = SerializedFileReader::new(write(&values, random)).unwrap();
    let decoder = PageDecoder::new(file.metadata().row_group(0).column(0)).unwrap();
    let decode = |page: Page, entries: Option<&ArrayRef>| {
        let rows = page.num_values() as usize;
        let array = if page.is_dictionary_page() {
            decoder.dictionary(&page)
        } else {
            decoder.values(&page, rows, entries)
        };
        array.inspect(|array| array.to_data().validate_full().unwrap())
    };

    let mut entries = None;
    let mut rows = 0;
    let mut mutations = 0;
    for page in file.get_row_group(0).unwrap().get_column_page_reader(0).unwrap() {
        let page = page.unwrap();
        for _ in 0..MUTATIONS_PER_PAGE {
            let _must_not_panic = decode(mutated(&page, random), entries.as_ref());
            mutations += 1;
        }

        let array = decode(page.clone(), entries.as_ref()).unwrap();
        if page.is_dictionary_page() {
            entries = Some(array);
        } else {
            assert_eq!(&array, &values.slice(rows, array.len()));
            rows += array.len();
        }
    }
    assert_eq!(rows, values.len());
    mutations
}

#[test]
#[expect(clippy::disallowed_methods, reason = "it runs for a real time")]
fn a_page_gives_its_values_and_a_damaged_one_gives_valid_values_or_an_error() {
    let number = |name, default| std::env::var(name).map_or(default, |number| number.parse().unwrap());
    let seed = number("LOGHOLD_SEED", 1);
    println!("LOGHOLD_SEED={seed}");
    let mut random = Random::new(seed);

    let end = Instant::now() + Duration::from_secs(number("LOGHOLD_FUZZ_SECONDS", 0));
    let columns = (0..).take_while(|count| *count < COLUMNS_MIN || Instant::now() < end);
    println!("{} damaged pages", columns.map(|_| check_column(&mut random)).sum::<usize>());
}
