"""Generates the log rows of `bench month`: 600 message templates with UUIDs, addresses, order numbers and stack traces. A
batch depends only on its position, so a later run finds the values to search for by generating it again."""

import dataclasses
import functools
import re
from collections.abc import Callable, Iterator
from pydoc_data.topics import topics

import numpy
import numpy.typing
import polars
import pyarrow  # type: ignore[import-untyped]

Random = numpy.random.Generator
Integers = numpy.typing.NDArray[numpy.int64]

DAY_MS = 86_400_000
MONTH_MS = 30 * DAY_MS
BATCH_ROWS = 25_000
TEMPLATES = 600
USERS = 2_000_000
ROWS_PER_TRACE = 5
# Rows arrive out of order by at most this much.
DELAY_MS_MAX = 2_000
HEX = b"0123456789abcdef"
BASE64 = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
STATUS_SHARES = {200: 0.8, 201: 0.06, 304: 0.08, 404: 0.04, 500: 0.015, 503: 0.005}
# Python's manual is an English vocabulary that every installation has.
WORDS = sorted(set(re.findall(r"\b[a-z]{3,12}\b", " ".join(topics.values()))))
# Each is in exactly one row.
RARE_WORDS = [
    "throttled",
    "OutOfMemoryError",
    "segfault",
    "Unschedulable",
    "deadlocked",
    "ECONNRESET",
    "quarantined",
    "StackOverflowError",
    "blacklisted",
    "Unauthorized",
    "starvation",
    "CrashLoopBackOff",
    "rebalancing",
    "Misconfigured",
    "preempted",
    "BrokenPipeError",
]


@dataclasses.dataclass(frozen=True)
class Month:
    """`rows` rows, evenly spread over the 30 days before `end_ms`. Later rows follow at the same rate."""

    rows: int
    end_ms: int

    def time_ms(self, row: int) -> int:
        return self.end_ms - MONTH_MS + row * MONTH_MS // self.rows

    def batches(self, start: int, end: int) -> Iterator[polars.DataFrame]:
        for first in range(start, end, BATCH_ROWS):
            yield self._batch(first, min(BATCH_ROWS, end - first))

    def samples(self) -> Iterator[tuple[str, str]]:
        """Gives a request id and a UUID in a message, from random places of the month. No value comes twice."""
        random = numpy.random.default_rng(0)
        firsts = random.permutation(range(0, self.rows - BATCH_ROWS + 1, BATCH_ROWS)).tolist()
        for turn in range(BATCH_ROWS):
            batch = self._batch(firsts[turn % len(firsts)], BATCH_ROWS)
            found = batch["message"].str.extract(r"([0-9a-f]{8}-[0-9a-f-]{27})").drop_nulls()
            yield batch["request_id"][turn], found[turn]

    def _batch(self, first: int, size: int) -> polars.DataFrame:
        random = numpy.random.default_rng(first + 1)
        known = templates()
        chosen = zipf(random, TEMPLATES, size)
        users = zipf(random, USERS, size)
        times = self.time_ms(first) + numpy.arange(size) * MONTH_MS // self.rows - random.integers(0, DELAY_MS_MAX, size)
        services = known.services.gather(chosen % len(known.services))
        # Each of ten deployments in the month replaces the eight pods of a service.
        pods = 7000 + first * 10 // self.rows * 10 + random.integers(0, 8, size)
        routes = known.routes.gather(zipf(random, len(known.routes), size))
        statuses = random.choice(list(STATUS_SHARES), size, p=list(STATUS_SHARES.values()))
        traces = tokens(random, size // ROWS_PER_TRACE + 1, 32, HEX).gather(numpy.arange(size) // ROWS_PER_TRACE)
        columns = {
            "time": polars.Series(times).cast(polars.Datetime("ms", "UTC")),
            "level": known.levels.gather(chosen),
            "service": services,
            "pod": services + "-" + decimal(pods),
            "message": self._with_rare_words(messages(random, chosen), first),
            "request_id": uuids(random, size),
            "user_id": polars.Series(users * 7919 % 2_000_003 + 1_000_000),
            "client_ip": addresses(users),
            "http": polars.DataFrame({"route": routes, "status": statuses}).to_struct(),
            "duration_ms": polars.Series(random.lognormal(3, 1.2, size).round(1)),
            "trace": polars.DataFrame({"id": traces}).to_struct(),
        }
        return polars.DataFrame(columns)

    def _with_rare_words(self, texts: polars.Series, first: int) -> polars.Series:
        for number, word in enumerate(RARE_WORDS, 1):
            row = self.rows * number // (len(RARE_WORDS) + 1)
            if first <= row < first + len(texts):
                texts = texts.scatter(row - first, f"Worker stopped: {word} in pool 3")
        return texts


@dataclasses.dataclass(frozen=True)
class Templates:
    """A message is a prefix, a value, an infix, another value and a suffix."""

    prefixes: polars.Series
    infixes: polars.Series
    suffixes: polars.Series
    # For each of the two values of each template, its position in `VALUE_KINDS`.
    kinds: Integers
    levels: polars.Series
    services: polars.Series
    routes: polars.Series


@functools.cache
def templates() -> Templates:
    random = numpy.random.default_rng(0)

    def words(fewest: int, most: int, separator: str = " ") -> str:
        count = random.integers(fewest, most + 1)
        return separator.join(WORDS[place] for place in random.integers(0, len(WORDS), count))

    def stack_trace() -> str:
        return "".join(f"\n\tat com.example.{words(3, 3, '.')}({words(1, 1).title()}.java:{random.integers(20, 900)})" for _ in range(10))

    numbers = range(TEMPLATES)
    return Templates(
        prefixes=polars.Series([f"{words(2, 5).capitalize()} " for _ in numbers]),
        infixes=polars.Series([f" {words(1, 3)}=" for _ in numbers]),
        suffixes=polars.Series([f" {words(1, 3)}{stack_trace() if number % 50 == 49 else ''}" for number in numbers]),
        kinds=random.choice(len(VALUE_KINDS), (2, TEMPLATES), p=[share for share, _ in VALUE_KINDS]),
        levels=polars.Series([level_of(number) for number in numbers]),
        services=polars.Series([f"{words(1, 1)}-api" for _ in range(24)]),
        routes=polars.Series([f"/v1/{words(1, 2, '/')}" for _ in range(80)]),
    )


def level_of(template: int) -> str:
    if template % 25 == 24:
        return "error"
    if template % 10 == 7:
        return "warn"
    return "debug" if template % 6 == 3 else "info"


def messages(random: Random, chosen: Integers) -> polars.Series:
    known = templates()
    first = values(random, known.kinds[0][chosen])
    second = values(random, known.kinds[1][chosen])
    return known.prefixes.gather(chosen) + first + known.infixes.gather(chosen) + second + known.suffixes.gather(chosen)


def values(random: Random, kinds: Integers) -> polars.Series:
    """Generates all values of one kind at once, and then puts them in the order of `kinds`."""
    counts = numpy.bincount(kinds, minlength=len(VALUE_KINDS))
    by_kind = polars.concat([generate(random, int(count)) for (_, generate), count in zip(VALUE_KINDS, counts, strict=True)])
    return by_kind.gather(numpy.argsort(numpy.argsort(kinds, kind="stable")))


def zipf(random: Random, count: int, size: int) -> Integers:
    """Returns numbers below `count`, whose frequencies roughly follow Zipf's law."""
    ranks: Integers = numpy.minimum((count + 1.0) ** random.random(size) - 1, count - 1).astype(numpy.int64)
    return ranks


def decimal(numbers: Integers) -> polars.Series:
    return polars.Series(numbers).cast(polars.String)


def addresses(users: Integers) -> polars.Series:
    hashes = users * 2654435761
    return "10." + decimal(hashes >> 16 & 255) + "." + decimal(hashes >> 8 & 255) + "." + decimal(hashes & 255)


def uuids(random: Random, size: int) -> polars.Series:
    cells = characters(random, size, 36, HEX)
    cells[:, [8, 13, 18, 23]] = ord("-")
    cells[:, 14] = ord("4")
    return strings(cells)


def tokens(random: Random, size: int, width: int, alphabet: bytes) -> polars.Series:
    return strings(characters(random, size, width, alphabet))


def characters(random: Random, size: int, width: int, alphabet: bytes) -> numpy.typing.NDArray[numpy.uint8]:
    cells: numpy.typing.NDArray[numpy.uint8] = numpy.frombuffer(alphabet, numpy.uint8)[random.integers(0, len(alphabet), (size, width), numpy.uint8)]
    return cells


def strings(cells: numpy.typing.NDArray[numpy.uint8]) -> polars.Series:
    size, width = cells.shape
    offsets = numpy.arange(size + 1, dtype=numpy.int32) * width
    return polars.Series(pyarrow.StringArray.from_buffers(size, pyarrow.py_buffer(offsets), pyarrow.py_buffer(cells)))


# The share of each kind of value in messages, and its generator.
VALUE_KINDS: list[tuple[float, Callable[[Random, int], polars.Series]]] = [
    (0.30, lambda random, size: decimal(zipf(random, 50_000, size))),
    (0.14, uuids),
    (0.10, lambda random, size: addresses(zipf(random, USERS, size))),
    (0.04, lambda random, size: tokens(random, size, 32, HEX)),
    (0.02, lambda random, size: tokens(random, size, 22, BASE64)),
    (0.08, lambda random, size: "ORD-" + decimal(random.integers(10**8, 10**9, size))),
    (0.04, lambda random, size: "user" + decimal(zipf(random, USERS, size)) + "@example.com"),
    (0.28, lambda random, size: polars.Series(WORDS).gather(zipf(random, len(WORDS), size) * 7919 % len(WORDS))),
]
