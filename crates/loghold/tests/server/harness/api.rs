//! Shortcuts for the routes that most tests use.

use serde_json::{Value, json};

use super::http::Request;
use super::{TestServer, pluck, text, wait_until};

impl TestServer {
    /// Prepares an append.
    pub(crate) fn post(&self, stream: &str, body: impl AsRef<[u8]>) -> Request {
        self.request("POST", &format!("/v1/streams/{stream}/records")).body(body)
    }

    /// Returns the id of the first record.
    #[track_caller]
    pub(crate) fn append(&self, stream: &str, body: impl AsRef<[u8]>) -> u64 {
        self.post(stream, body).expect(201).json()["first"].as_u64().unwrap()
    }

    /// Appends one batch with a record `{"n": …}` for each number, and returns the first id.
    #[track_caller]
    pub(crate) fn append_numbers(&self, stream: &str, numbers: impl IntoIterator<Item = u64>) -> u64 {
        let records: Value = numbers.into_iter().map(|n| json!({"n": n})).collect();
        self.append(stream, records.to_string())
    }

    /// Appends a batch, and waits until it is sealed.
    #[track_caller]
    pub(crate) fn seal(&self, stream: &str, body: impl AsRef<[u8]>) {
        self.append(stream, body);
        self.wait_sealed();
    }

    /// Seals one chunk with a record `{"n": …}` for each number.
    #[track_caller]
    pub(crate) fn seal_each(&self, stream: &str, numbers: impl IntoIterator<Item = u64>) {
        for n in numbers {
            self.seal(stream, json!({"n": n}).to_string());
        }
    }

    #[track_caller]
    pub(crate) fn wait_sealed(&self) {
        wait_until("all records are sealed", || {
            self.streams().as_array().unwrap().iter().all(|stream| stream["unsealed"] == 0)
        });
    }

    /// Returns the records in the log. A stream that does not exist has none.
    pub(crate) fn records(&self, stream: &str) -> Vec<Vec<u8>> {
        let response = self.get(&format!("/v1/streams/{stream}/records?limit=10000000")).send();
        if response.status == 404 {
            return Vec::new();
        }
        assert_eq!(response.status, 200, "{}", response.text());
        let bytes = |line: &Value| match line["hex"].as_str() {
            Some(digits) => hex::decode(digits).unwrap(),
            None => text(&line["text"]).as_bytes().to_vec(),
        };
        response.rows().as_array().unwrap().iter().map(bytes).collect()
    }

    /// Returns the ids of the records in the log.
    #[track_caller]
    pub(crate) fn record_ids(&self, stream: &str) -> Value {
        pluck(&self.get(&format!("/v1/streams/{stream}/records")).expect(200).rows(), "id")
    }

    pub(crate) fn query(&self, sql: &str) -> Request {
        self.request("POST", "/v1/query").body(sql)
    }

    #[track_caller]
    pub(crate) fn rows(&self, sql: &str) -> Value {
        self.query(sql).expect(200).rows()
    }

    /// Returns a column in record order, and checks that the Iceberg catalog reports as many rows.
    #[track_caller]
    pub(crate) fn column(&self, table: &str, column: &str) -> Value {
        let values = pluck(&self.rows(&format!("SELECT {column} AS v FROM {table} ORDER BY _record")), "v");
        let summary = &self.iceberg_metadata(table)["snapshots"][0]["summary"];
        assert_eq!(summary["total-records"], values.as_array().unwrap().len().to_string(), "{values}");
        values
    }

    /// Returns the column `n` as an object whose keys are record ids.
    #[track_caller]
    pub(crate) fn by_record(&self, table: &str) -> Value {
        let mut values = serde_json::Map::new();
        for row in self.rows(&format!("SELECT _record, n FROM {table}")).as_array().unwrap() {
            assert_eq!(values.insert(row["_record"].to_string(), row["n"].clone()), None, "duplicate: {row}");
        }
        values.into()
    }

    #[track_caller]
    pub(crate) fn iceberg_metadata(&self, table: &str) -> Value {
        self.catalog_tables(&format!("/{table}")).expect(200).json()["metadata"].take()
    }

    pub(crate) fn table_names(&self) -> Value {
        pluck(&self.catalog_tables("").expect(200).json()["identifiers"], "name")
    }

    #[track_caller]
    pub(crate) fn show(&self, stream: &str) -> Value {
        self.get(&format!("/v1/streams/{stream}")).expect(200).json()
    }

    /// Returns the type of each column, by path.
    pub(crate) fn types(&self, stream: &str) -> Value {
        let shown = self.show(stream);
        let columns = shown["columns"].as_array().unwrap().iter();
        columns.map(|column| (text(&column["path"]), column["type"].clone())).collect()
    }

    /// Returns the type of each pinned column, by path.
    pub(crate) fn pins(&self, stream: &str) -> Value {
        let shown = self.show(stream);
        let pinned = shown["columns"].as_array().unwrap().iter().filter(|column| column["is_pinned"] == true);
        pinned.map(|column| (text(&column["path"]), column["type"].clone())).collect()
    }

    /// Returns the value and the source of each stream setting, by name.
    pub(crate) fn settings(&self, stream: &str) -> Value {
        let shown = self.show(stream);
        let settings = shown["settings"].as_array().unwrap().iter();
        settings
            .map(|setting| (text(&setting["name"]), json!([setting["value"], setting["source"]])))
            .collect()
    }

    pub(crate) fn streams(&self) -> Value {
        self.get("/v1/streams").expect(200).json()["streams"].take()
    }

    pub(crate) fn stream_names(&self) -> Value {
        pluck(&self.streams(), "name")
    }

    #[track_caller]
    pub(crate) fn commit(&self, stream: &str, consumer: &str, position: u64) {
        self.request("PUT", &format!("/v1/streams/{stream}/consumers/{consumer}?position={position}"))
            .expect(200);
    }

    #[track_caller]
    pub(crate) fn trim(&self, stream: &str, before: u64) {
        self.request("POST", &format!("/v1/streams/{stream}/trim?before={before}")).expect(200);
    }

    #[track_caller]
    pub(crate) fn erase(&self, stream: &str, record: u64) {
        self.pipe(record.to_string(), &format!("stream erase {stream} --yes")).exit(0);
    }

    /// Returns the health conditions of `/v1/status`.
    pub(crate) fn conditions(&self) -> Value {
        self.get("/v1/status").expect(200).json()["troubles"].take()
    }

    #[track_caller]
    pub(crate) fn assert_healthy(&self) {
        assert_eq!(self.conditions(), json!([]));
    }

    /// Waits until the status has exactly these condition codes.
    #[track_caller]
    pub(crate) fn wait_conditions(&self, codes: &[&str]) {
        wait_until(&format!("the conditions are {codes:?}"), || {
            pluck(&self.conditions(), "code") == json!(codes)
        });
    }

    #[track_caller]
    pub(crate) fn wait_condition_mentions(&self, words: &str) {
        wait_until(&format!("a condition mentions `{words}`"), || {
            self.conditions().to_string().contains(words)
        });
    }

    /// Returns how many rows all queries have skipped, found in the cache or scanned.
    #[track_caller]
    pub(crate) fn query_rows(&self, outcome: &str) -> u64 {
        self.metric(&format!("loghold_query_rows_total{{outcome=\"{outcome}\"}}")).unwrap()
    }

    /// Returns the value of an integer series such as `name{label="value"}`.
    pub(crate) fn metric(&self, series: &str) -> Option<u64> {
        let metrics = self.get("/metrics").expect(200).text();
        let value = metrics.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
        Some(value.trim_end_matches(".0").parse().expect(value))
    }
}
