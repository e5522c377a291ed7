"""Measures the PostgreSQL port: a small query beside the same query over HTTP, a large result beside a real PostgreSQL, and the
memory of idle connections."""

import argparse
import contextlib
import functools
import itertools
import json
import pathlib
import re
import tempfile
import typing
from collections.abc import Iterator

import psycopg

import query_events as events
import streams_rivals as rivals
from goals import at_most
from query import answer, fill, milliseconds, report
from serve_kit import free_port, in_turns, stay_on_this_machine
from streams import SEAL_AFTER, Daemon, daemon

Connection = psycopg.Connection[tuple[typing.Any, ...]]

COLUMNS = {
    "id": "bigint",
    "time": "timestamptz",
    "user_id": "bigint",
    "event": "text",
    "page": "text",
    "country": "text",
    "amount": "double precision",
    "session": "text",
}
SMALL_QUERY = "SELECT country, count(*) AS events FROM small WHERE amount > {} GROUP BY country ORDER BY country"
SMALL_ROWS, QUERIES_A_ROUND = 1_000, 50
LARGE_QUERY = f"SELECT {', '.join(COLUMNS)} FROM large"


def connect(port: int) -> Connection:
    return psycopg.connect(host="127.0.0.1", port=port, user="bench", dbname="postgres", autocommit=True)


@contextlib.contextmanager
def loghold(binary: str) -> Iterator[tuple[Daemon, int]]:
    """Gives the server and its PostgreSQL port."""
    port = free_port()
    with daemon(binary, "--postgres", str(port), "--seal-after", SEAL_AFTER, "--query-time", "10m") as served:
        fill(served, "small", events.flat(SMALL_ROWS))
        yield served, port


def small_query(binary: str, rounds: int) -> None:
    with loghold(binary) as (served, port), connect(port) as connection:
        connection.execute("SET loghold.cache = off")
        # Each query has another constant, so that no cache of plans or results helps.
        amounts = (number / 1000 for number in itertools.count())
        simple = functools.partial(connection.execute, prepare=False)
        as_csv = [f"{country},{count}" for country, count in simple(SMALL_QUERY.format(50))]
        assert as_csv == answer(served, SMALL_QUERY.format(50)).decode().splitlines()[1:]
        queries = {
            "HTTP": lambda: answer(served, SMALL_QUERY.format(next(amounts))),
            "simple": lambda: simple(SMALL_QUERY.format(next(amounts))).fetchall(),
            "prepared": lambda: connection.execute(SMALL_QUERY.format("%s"), [next(amounts)], prepare=True).fetchall(),
        }

        def mean_milliseconds(name: str) -> float:
            return sum(milliseconds(queries[name]) for _ in range(QUERIES_A_ROUND)) / QUERIES_A_ROUND

        times = in_turns(rounds, {name: functools.partial(mean_milliseconds, name) for name in queries})
    report("a small query", times["simple"], "HTTP", times["HTTP"], 1.2)
    report("a small prepared query", times["prepared"], "HTTP", times["HTTP"], 1.2)


def load(connection: Connection, count: int) -> None:
    connection.execute(f"CREATE TABLE large ({', '.join(f'{name} {kind}' for name, kind in COLUMNS.items())})")
    with connection.cursor().copy("COPY large FROM STDIN") as copy:
        for batch in events.flat(count):
            for event in map(json.loads, batch.splitlines()):
                copy.write_row([event[name] for name in COLUMNS])
    connection.execute("VACUUM (FREEZE, ANALYZE) large")
    connection.execute("CHECKPOINT")
    connection.execute("SET TimeZone = 'UTC'")


def large_result(binary: str, rounds: int, count: int) -> None:
    """`execute` returns when libpq has all rows. Converting them to Python's objects takes the same time for either server."""
    programs = rivals.postgres_folder()
    if not programs:
        raise SystemExit("PostgreSQL is not installed")
    with (
        tempfile.TemporaryDirectory(prefix="loghold-bench-") as home,
        rivals.postgres_server(programs, home) as (reference_port, _),
        loghold(binary) as (served, port),
        connect(reference_port) as reference,
        connect(port) as connection,
    ):
        connection.execute("SET loghold.cache = off")
        load(reference, count)
        fill(served, "large", events.flat(count))
        for name, is_binary in {"text": False, "binary": True}.items():
            ours, theirs = (functools.partial(one.execute, LARGE_QUERY, prepare=False, binary=is_binary) for one in (connection, reference))
            assert sum(map(hash, ours())) == sum(map(hash, theirs())), "the rows differ"
            times = in_turns(rounds, {"ours": functools.partial(milliseconds, ours), "theirs": functools.partial(milliseconds, theirs)})
            report(f"{count:,} rows to psycopg as {name}", times["ours"], "PostgreSQL", times["theirs"], 1.0)


def resident_mib(pid: int) -> float:
    return int(re.findall(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def idle_connections(binary: str, count: int) -> None:
    """Each connection has run a query, as those in a pool have. The first query loads code, and does not count."""
    with loghold(binary) as (served, port), contextlib.ExitStack() as connections:
        with connect(port) as first:
            first.execute("SELECT * FROM small")
        before = resident_mib(served.pid)
        for _ in range(count):
            assert connections.enter_context(connect(port)).execute("SELECT * FROM small").rowcount == SMALL_ROWS
        growth = resident_mib(served.pid) - before
    print(f"{count:,} idle connections: {growth:.1f} MiB ({at_most(growth, 32 * count / 500)})", flush=True)


def main() -> None:
    cases = ["small", "large", "idle"]
    parser = argparse.ArgumentParser(prog="cargo xtask bench postgres", description=__doc__)
    parser.add_argument("--loghold", required=True, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--only", nargs="+", choices=cases, default=cases, help="leave the other parts out")
    parser.add_argument("--rows", type=int, default=1_000_000, help="the size of the large result, in whole thousands")
    parser.add_argument("--connections", type=int, default=500, help="how many connections are idle")
    given = parser.parse_args()
    stay_on_this_machine()
    if "small" in given.only:
        small_query(given.loghold, given.rounds)
    if "large" in given.only:
        large_result(given.loghold, given.rounds, given.rows)
    if "idle" in given.only:
        idle_connections(given.loghold, given.connections)


if __name__ == "__main__":
    main()
