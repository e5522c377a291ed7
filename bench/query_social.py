"""Nested JSON events of a social network, with the proportions and the kinds of queries that JSONBench has."""

import numpy
import polars

from month_rows import Random, tokens
from query_random import Array, chance, either, pick, skewed, text, timestamps, words
from query_workload import Workload

BASE32 = b"abcdefghijklmnopqrstuvwxyz234567"
# 2024-11-21, in seconds.
START = 1_732_206_349
# An identity event is not a commit, and has no collection.
SHARES = {
    "feed.like": 0.45,
    "graph.follow": 0.36,
    "feed.post": 0.09,
    "feed.repost": 0.058,
    "graph.block": 0.014,
    "actor.profile": 0.012,
    "graph.listitem": 0.011,
    "identity": 0.005,
}


class Events:
    """Each method but `is_one_of` draws one piece of JSON text for each event."""

    def __init__(self, rows: int) -> None:
        self.rows = rows
        self.dice: Random = numpy.random.default_rng(2)
        self.people = "did:plc:" + tokens(self.dice, rows // 2, 24, BASE32)
        self.kind = pick(list(SHARES), self.dice.choice(len(SHARES), rows, p=list(SHARES.values())))
        self.microseconds = START * 10**6 + numpy.cumsum(self.dice.integers(1, 3000, rows))

    def is_one_of(self, *kinds: str) -> Array:
        return self.kind.is_in(kinds).to_numpy()

    def person(self) -> polars.Series:
        popular, ordinary = skewed(self.dice, len(self.people), self.rows), self.dice.integers(0, len(self.people) * 3 // 10, self.rows)
        return self.people.gather(numpy.where(chance(self.dice, 0.55, self.rows), popular, ordinary))

    def key(self) -> polars.Series:
        return "3lbh" + tokens(self.dice, self.rows, 9, BASE32)

    def digest(self) -> polars.Series:
        return "bafyrei" + tokens(self.dice, self.rows, 52, BASE32)

    def content(self) -> polars.Series:
        has_text, count = self.is_one_of("feed.post", "actor.profile"), self.rows // 8
        post = '"langs":["en"],"text":"' + words(self.dice, count, 2, 24).gather(numpy.cumsum(has_text) % count) + '"'
        subject = '"subject":{"cid":"' + self.digest() + '","uri":"at://' + self.person() + "/app.bsky.feed.post/" + self.key() + '"}'
        account = '"account":"' + self.person() + '"'
        return either(self.is_one_of("feed.like", "feed.repost"), subject, either(has_text, post, account))

    def commit(self) -> polars.Series:
        collection, created = "app.bsky." + self.kind, timestamps(self.microseconds).dt.strftime("%Y-%m-%dT%H:%M:%S%.3fZ")
        record = ',"record":{"$type":"' + collection + '","createdAt":"' + created + '",' + self.content() + '},"cid":"' + self.digest() + '"'

        is_delete = chance(self.dice, 0.04, self.rows)
        head = '{"rev":"' + self.key() + '","operation":"' + either(is_delete, "delete", "create") + '","collection":"' + collection
        return head + '","rkey":"' + self.key() + '"' + either(~is_delete, record) + "}"


def generate(rows: int) -> polars.DataFrame:
    events = Events(rows)
    identity = '"kind":"identity","identity":{"seq":' + text(numpy.arange(rows)) + "}"
    body = either(events.is_one_of("identity"), identity, '"kind":"commit","commit":' + events.commit())
    return polars.DataFrame({"data": '{"did":"' + events.person() + '","time_us":' + text(events.microseconds) + "," + body + "}"})


COLLECTION, USER, TIME = "{|data.}commit.collection", "{|data.}did", "{time_us::TIMESTAMP|fromUnixTimestamp64Micro(data.time_us)}"
CREATED = "FROM social WHERE {|data.}kind = 'commit' AND {|data.}commit.operation = 'create'"
POSTS = f"{CREATED} AND {COLLECTION} = 'app.bsky.feed.post'"
QUERIES = {
    "events by collection": f"SELECT {COLLECTION}, count(*) AS n FROM social GROUP BY 1 ORDER BY n, 1",
    "events and users by collection": f"SELECT {COLLECTION}, count(*) AS n, count(DISTINCT {USER}) {CREATED} GROUP BY 1 ORDER BY n, 1",
    "events by minute": f"""SELECT {COLLECTION}, minute({TIME}), count(*) {CREATED}
        AND {COLLECTION} IN ('app.bsky.feed.like', 'app.bsky.feed.post') GROUP BY 1, 2 ORDER BY 1, 2""",
    "the first users to post": f"SELECT {USER}, min({TIME}) AS t {POSTS} GROUP BY 1 ORDER BY t LIMIT 5",
    "the longest spans of activity": f"SELECT {USER}, date_diff('second', min({TIME}), max({TIME})) AS s {POSTS} GROUP BY 1 ORDER BY s DESC, 1 LIMIT 5",
}
# As in JSONBench, ClickHouse is told the types of the paths that the queries name.
PATHS = "kind LowCardinality(String), commit.operation LowCardinality(String), commit.collection LowCardinality(String), did String, time_us UInt64"
WORKLOAD = Workload(
    "social",
    400_000,
    generate,
    QUERIES,
    arrival_key="data.time_us",
    best_key="data.kind, data.commit.operation, data.commit.collection, data.did, data.time_us",
    clickhouse_types={"data": f"JSON({PATHS}) CODEC(ZSTD(1))"},
    duckdb_columns="* REPLACE (make_timestamp(time_us) AS time_us)",
    is_json=True,
)
