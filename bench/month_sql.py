"""The statements of `bench month`."""

import dataclasses
import datetime
import json

from month_rows import DAY_MS

STRING_COLUMNS = ["level", "service", "pod", "message", "request_id", "client_ip", "http.route", "trace.id"]
# False for every row, which neither statistics nor an index can tell. It is cheap, because the column has four short values.
NEVER = "octet_length(level) > 1000"
HISTOGRAM_BUCKET_MS = DAY_MS // 2


@dataclasses.dataclass(frozen=True)
class Dialect:
    """The expressions for which each engine gets its own usual form."""

    hour: str
    p95: str


LOGHOLD = Dialect("floor(extract(epoch FROM time) / 3600) * 3600", "percentile_cont(0.95) WITHIN GROUP (ORDER BY duration_ms)")
CLICKHOUSE = Dialect("toUnixTimestamp(toStartOfHour(time))", "quantileExactInclusive(0.95)(duration_ms)")


@dataclasses.dataclass(frozen=True)
class TimeRange:
    start_ms: int
    end_ms: int

    def condition(self, column: str = "time") -> str:
        return f"{column} >= '{timestamp(self.start_ms)}' AND {column} < '{timestamp(self.end_ms)}'"


def timestamp(milliseconds: int) -> str:
    return datetime.datetime.fromtimestamp(milliseconds / 1000, datetime.UTC).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]


def search(condition: str) -> str:
    return f"SELECT request_id, message FROM logs WHERE {condition}"


def has_id(request_id: str) -> str:
    return f"request_id = '{request_id}'"


def has_text(text: str) -> str:
    return f"message LIKE '%{text}%'"


def has_word(word: str) -> str:
    return f"message ILIKE '%{word.lower()}%'"


def has_text_anywhere(text: str) -> str:
    return " OR ".join(f"{column} ILIKE '%{text.lower()}%'" for column in STRING_COLUMNS)


def without_index(condition: str) -> str:
    return f"{condition} OR {NEVER}"


def web_search(condition: str, times: TimeRange) -> list[str]:
    """Returns the web UI's statements for the rows and for the histogram. The rows begin with the columns of `search`."""
    matches = f"FROM logs WHERE {times.condition()} AND ({condition})"
    others = ", ".join(column for column in STRING_COLUMNS if column not in ("request_id", "message"))
    return [
        f"SELECT request_id, message, time, {others}, user_id, duration_ms, _record {matches} ORDER BY time DESC, _record DESC LIMIT 200",
        f"SELECT count(*) AS n, epoch_ms(time) // {HISTOGRAM_BUCKET_MS} AS bucket, level {matches} GROUP BY ALL",
    ]


def hourly_count(dialect: Dialect, times: TimeRange) -> str:
    return f"SELECT {dialect.hour} AS t, count(*) AS n FROM logs WHERE {times.condition()} GROUP BY 1 ORDER BY 1"


def mergeable_panels(dialect: Dialect, condition: str) -> list[str]:
    """Returns the nine panels whose partial aggregates are small."""
    rows = f"FROM logs WHERE {condition}"
    hour = f"{dialect.hour} AS t"
    return [
        f"SELECT count(*) AS n {rows}",
        f"SELECT {hour}, level, count(*) AS n {rows} GROUP BY 1, 2 ORDER BY 1, 2",
        f"SELECT {hour}, service, count(*) AS n {rows} AND level = 'error' GROUP BY 1, 2 ORDER BY 1, 2",
        f"SELECT {hour}, avg(CASE WHEN http.status >= 500 THEN 1 ELSE 0 END) AS rate {rows} GROUP BY 1 ORDER BY 1",
        f"SELECT {hour}, avg(duration_ms) AS mean, max(duration_ms) AS most {rows} GROUP BY 1 ORDER BY 1",
        f"SELECT http.route AS route, count(*) AS n, sum(duration_ms) AS total {rows} GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10",
        f"SELECT http.status AS status, count(*) AS n {rows} GROUP BY 1 ORDER BY 1",
        f"SELECT pod, count(*) AS n {rows} AND level IN ('warn', 'error') GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10",
        f"SELECT {hour}, count(*) AS n {rows} AND message ILIKE '%failed%' GROUP BY 1 ORDER BY 1",
    ]


def dashboard_requests(times: TimeRange) -> list[str]:
    """Returns those nine as the web UI sends them: the range is a filter, and all show the same moment."""
    # A live range ends after the last append, and the load has appended all rows after their own times.
    live = TimeRange(times.start_ms, times.end_ms + DAY_MS)
    in_range = f"{live.condition()} OR time IS NULL AND {live.condition('_appended_at')}"
    shared = {"filters": {"logs": in_range}, "as_of": datetime.datetime.now(datetime.UTC).isoformat()}
    return [json.dumps({"sql": panel} | shared) for panel in mergeable_panels(LOGHOLD, "true")]


def panels(dialect: Dialect, times: TimeRange) -> list[str]:
    rows = f"FROM logs WHERE {times.condition()}"
    return [
        *mergeable_panels(dialect, times.condition()),
        f"SELECT request_id, message {rows} AND level = 'error' ORDER BY time DESC, request_id LIMIT 100",
        f"SELECT {dialect.hour} AS t, {dialect.p95} AS p95 {rows} GROUP BY 1 ORDER BY 1",
        f"SELECT count(DISTINCT user_id) AS users {rows}",
    ]
