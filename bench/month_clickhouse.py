"""The table of `bench month` in ClickHouse, with a text index on the message and Bloom filters on the ids."""

import csv
import io
import pathlib
import re

import polars

from query_rival import ClickHouse

# For LIKE and ILIKE, ClickHouse looks up the whole tokens inside a pattern, or scans the dictionary for a single word.
TABLE = """CREATE TABLE logs (
    time DateTime64(3, 'UTC') CODEC(Delta, ZSTD(1)), level LowCardinality(String), service LowCardinality(String), pod LowCardinality(String),
    message String, request_id String, user_id Int64, client_ip String, `http.route` LowCardinality(String), `http.status` UInt16,
    duration_ms Float64, `trace.id` String,
    INDEX words message TYPE text(tokenizer = splitByNonAlpha),
    INDEX request_ids request_id TYPE bloom_filter(0.001) GRANULARITY 1,
    INDEX trace_ids `trace.id` TYPE bloom_filter(0.001) GRANULARITY 1,
    INDEX user_ids user_id TYPE bloom_filter(0.001) GRANULARITY 1)
    ENGINE = MergeTree ORDER BY time SETTINGS default_compression_codec = 'ZSTD(1)', old_parts_lifetime = 10"""
SETTINGS = "SET use_query_cache = 0, use_query_condition_cache = 0, use_text_index_like_evaluation_by_dictionary_scan = 1, async_insert = 0"


class Peer(ClickHouse):
    def __init__(self, home: pathlib.Path) -> None:
        super().__init__(home / "clickhouse")
        self.file = home / "insert.arrow"
        self.ask(SETTINGS)
        if not self.has("logs"):
            self.ask(TABLE)

    def insert(self, batches: list[polars.DataFrame]) -> None:
        """Passes the rows as Arrow, because parsing JSON again would only lengthen the load."""
        nested = [("http", "route"), ("http", "status"), ("trace", "id")]
        fields = [polars.col(column).struct.field(field).alias(f"{column}.{field}") for column, field in nested]
        rows = polars.concat(batches).with_columns(fields).drop("http", "trace")
        rows.write_ipc(self.file, compat_level=polars.CompatLevel.oldest())
        self.ask(f"INSERT INTO logs FROM INFILE '{self.file}' FORMAT Arrow")
        self.file.unlink()

    def finish_merges(self) -> None:
        """Starts no others, because their CPU time would count as that of a query."""
        self.wait_until_idle()
        # The end of one merge can start the next.
        self.ask("SELECT sleep(2)")
        self.wait_until_idle()
        self.ask("SYSTEM STOP MERGES logs")

    def rows(self, sql: str) -> list[list[str]]:
        return list(csv.reader(io.StringIO(self.ask(sql))))

    def count(self) -> int:
        return int(self.ask("SELECT count() FROM logs"))

    def stored_bytes(self) -> tuple[int, int]:
        """Returns the size of the table, and how much of that is the text index."""
        table = self.ask("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = 'logs'")
        index = self.ask("SELECT data_compressed_bytes FROM system.data_skipping_indices WHERE name = 'words'")
        return int(table), int(index)

    def index_use(self, index: str, sql: str) -> str:
        """Describes what EXPLAIN says that the index skips."""
        plan = self.ask(f"EXPLAIN indexes = 1 {sql}")
        granules = re.search(rf"Name: {index}\b.*?Granules: (\d+)/(\d+)", plan, re.DOTALL)
        if not granules or granules[1] == granules[2]:
            return f"ClickHouse SKIPS NOTHING with its index `{index}`, so the comparison is unfair"
        return f"with its index `{index}`, ClickHouse reads {int(granules[1]):,} of {int(granules[2]):,} granules"
