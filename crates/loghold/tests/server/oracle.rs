//! Compares the engine's scan and aggregation with those of `DataFusion`, on generated queries over generated files.

use host::sim::Random;
use serde_json::{Map, Value, json};

use crate::harness::{TestServer, text};

const NUMBERS: [&str; 9] = [
    "small",
    "id",
    "late",
    "widened",
    "inner.small",
    "small + id",
    "length(word)",
    "small % 3",
    "coalesce(late, small)",
];
const STRINGS: [&str; 8] = [
    "word",
    "growing",
    "inner.word",
    "upper(word)",
    "substr(growing, 1, 3)",
    "word || inner.word",
    "code",
    "coalesce(word, '')",
];
const OTHERS: [&str; 7] = [
    "flag",
    "real",
    "moment",
    "date_trunc('hour', moment)",
    "small > 2",
    "CASE WHEN small = 1 THEN 'NaN'::DOUBLE ELSE real END",
    "-real",
];
const CONDITIONS: [&str; 21] = [
    "small = 3",
    "small IS NULL",
    "late IS NULL",
    "late > 2",
    "id % 97 = 0",
    "id BETWEEN 9000 AND 21000",
    "flag",
    "real = 0",
    "real < 0 OR real > 1",
    "widened < 2.5",
    "word <> ''",
    "word IN ('Äpfel', 'pear', 'absent')",
    "word ILIKE '%äPF%' OR word ILIKE '%EAR%'",
    "growing LIKE '%77%' OR growing LIKE '%on 1%'",
    "growing NOT LIKE '%7%'",
    "inner.word IS NULL OR small > inner.small",
    "moment >= '2026-03-01 02:00:00'",
    "moment < '2026-03-01 07:00:00'",
    "list_contains(tags, 2)",
    // The dictionary has entries for which the cast fails.
    "CASE WHEN small = 1 THEN code::BIGINT > 3 END",
    "small = 99",
];

struct Generator(Random);

impl Generator {
    fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options[usize::try_from(self.0.below(options.len() as u64)).unwrap()].clone()
    }

    /// In later files, a column is added and another becomes a double. `growing` outgrows its dictionary.
    fn row(&mut self, id: u64, is_late: bool) -> Value {
        let words = ["", "Äpfel", "pear", "PEARS and more pears", "\u{212a}elvin", "a\0b"];
        let small = self.0.below(5);
        let growing =
            if id < 10_000 { format!("common {small}") } else { format!("{id} {:090}", self.0.next()) };
        let seconds = id + self.0.below(50);
        let row = json!({
            "small": small,
            "word": self.pick(&words),
            "growing": growing,
            "flag": self.0.once_in(2),
            "real": self.pick(&[0.0, -0.0, 1.5, -2.25]),
            "moment": format!("2026-03-01T{:02}:{:02}:{:02}Z", seconds / 3600, seconds / 60 % 60, seconds % 60),
            "inner": {"small": self.pick(&[Some(1), Some(4), None]), "word": self.pick(&words)},
            "tags": [small, self.0.below(3)],
            "late": is_late.then(|| self.0.below(4)),
            "widened": if is_late { json!(self.pick(&[0.5, 2.0, 4.5])) } else { json!(self.0.below(5)) },
        });

        let mut row: Map<_, _> =
            row.as_object().unwrap().clone().into_iter().filter(|_| !self.0.once_in(9)).collect();
        row.insert("id".to_owned(), json!(id));
        row.insert(
            "code".to_owned(),
            json!(if small == 1 { (id % 7).to_string() } else { "none".to_owned() }),
        );
        row.into()
    }

    fn value(&mut self) -> &'static str {
        self.pick(&[&NUMBERS[..], &STRINGS, &OTHERS].concat())
    }

    fn function(&mut self) -> String {
        let call = match self.0.below(7) {
            0 => "count(*)".to_owned(),
            1 => format!("count({})", self.value()),
            2 => format!("count(DISTINCT {})", self.value()),
            3 => format!("sum({})", self.pick(&NUMBERS)),
            4 => format!("avg({})", self.pick(&NUMBERS)),
            5 => format!("median({})", self.pick(&NUMBERS)),
            _ => format!("{}({})", self.pick(&["min", "max"]), self.pick(&[&NUMBERS[..], &STRINGS].concat())),
        };
        if self.0.once_in(4) { format!("{call} FILTER (WHERE {})", self.pick(&CONDITIONS)) } else { call }
    }

    fn query(&mut self) -> String {
        let conditions: Vec<_> =
            (0..self.0.below(3)).map(|_| format!(" AND ({})", self.pick(&CONDITIONS))).collect();
        let rows = format!("FROM t WHERE true{}", conditions.concat());
        let direction = self.pick(&["ASC", "DESC", "DESC NULLS FIRST"]);
        let sql = match self.0.below(5) {
            0 => {
                let output = self.pick(&["*", "tags", "word", "growing", "t.inner"]);
                let key = self.pick(&["moment", "small", "growing", "late", "_record"]);
                format!(
                    "SELECT {output}, {} AS v {rows} ORDER BY {key} {direction}, id LIMIT 20",
                    self.value()
                )
            }
            1 => format!(
                "SELECT id, {} AS v {rows} LIMIT 20 OFFSET {}",
                self.value(),
                self.pick(&[0, 2040, 19_000])
            ),
            2 => format!("SELECT {} AS a, {} AS b {rows}", self.function(), self.function()),
            _ => {
                // Either of 0 and -0 may stand for their group.
                let key = |(index, key): (usize, &str)| {
                    format!(
                        "{} AS k{index}",
                        if key.contains("real") { format!("({key}) + 0.0") } else { key.to_owned() }
                    )
                };
                let keys: Vec<_> = (0..=self.0.below(3)).map(|_| self.value()).enumerate().map(key).collect();
                let functions = format!("{} AS a, {} AS b", self.function(), self.function());
                let groups = format!("SELECT {}, {functions} {rows} GROUP BY ALL", keys.join(", "));
                format!(
                    "SELECT *, count(*) OVER () AS groups FROM ({groups}) ORDER BY ALL {direction} LIMIT 40"
                )
            }
        };
        sql.replace("inner.", "t.inner.")
    }
}

/// Runs each query twice, so that it also reads cached pages.
fn assert_equal_to_oracle(server: &mut TestServer, options: &str, queries: &[String]) {
    server.restart_as_oracle(options);
    assert!(
        !server
            .rows("EXPLAIN SELECT count(*) FROM range(9) t(n) GROUP BY n % 2")
            .to_string()
            .contains("GroupExec")
    );
    let expected: Vec<_> = queries.iter().map(|sql| server.rows(sql)).collect();

    server.restart(options);
    for (sql, expected) in queries.iter().zip(expected) {
        assert_eq!(server.rows(sql), expected, "{sql}");
        assert_eq!(server.rows(sql), expected, "again: {sql}");
    }
}

#[test]
fn generated_queries_have_the_results_of_datafusions_operators() {
    let number = |name, default| std::env::var(name).map_or(default, |number| number.parse().unwrap());
    let seed = number("LOGHOLD_SEED", 1);
    println!("LOGHOLD_SEED={seed}");
    let mut generator = Generator(Random::new(seed));
    let mut rows = |ids: std::ops::Range<u64>, is_late| {
        ids.map(|id| generator.row(id, is_late)).collect::<Value>().to_string()
    };

    let mut server = TestServer::start("--seal-after 1s");
    server.seal("t", rows(0..24_000, false));
    server.seal("t", rows(24_000..24_300, true));
    server.restart("--seal-after 1h");
    server.append("t", rows(24_300..24_400, true));

    let queries: Vec<_> = (0..number("LOGHOLD_QUERIES", 60)).map(|_| generator.query()).collect();
    assert_equal_to_oracle(&mut server, "--seal-after 1h", &queries);
}

#[test]
fn the_files_of_earlier_versions_have_the_rows_that_datafusion_reads() {
    let mut columns = 0;
    for fixture in ["streams-1", "shapes-2", "shapes-3", "before-ngrams", "ngrams-1", "streams-4"] {
        let mut server = TestServer::from_fixture(fixture);
        server.restart("");
        let mut queries = Vec::new();
        for table in server.rows("SHOW TABLES").as_array().unwrap() {
            let table = text(&table["name"]);
            for column in server.rows(&format!("DESCRIBE {table}")).as_array().unwrap() {
                let column = format!("\"{}\"", text(&column["column_name"]).replace('"', "\"\""));
                queries.push(format!(
                    "SELECT {column} FROM {table} WHERE {column} IS NOT NULL ORDER BY _record LIMIT 500"
                ));
            }
        }
        columns += queries.len();
        assert_equal_to_oracle(&mut server, "", &queries);
    }
    assert!(columns > 30, "{columns}");
}
