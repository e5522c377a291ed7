"""Searches for words in half an hour of service logs, with the kinds of queries that TextBench has."""

import numpy
import polars

from month_rows import HEX, Integers, Random, tokens
from query_random import addresses, either, pick, skewed, text, timestamps, vocabulary, words
from query_workload import Workload

# 2025-09-23, in seconds.
START, SECONDS = 1_758_585_600, 1764
TEMPLATES = 300
# The templates with searched words, by their rank in frequency.
ERRORS = {
    25: "error while reading",
    40: "failed to place order",
    60: "upstream timeout",
    90: "connection reset by peer",
    120: "unhandled exception",
    200: "connection refused",
}
OPENINGS = {12: "payment went through for order", **ERRORS}
SERVICES = {12: "checkout", 40: "checkout", 60: "frontend", 90: "frontend"}


def bodies(dice: Random, template: Integers) -> polars.Series:
    """Three in four templates have a variable: an id, a number or an address."""
    rows = len(template)
    ids, numbers, peers = tokens(dice, rows, 32, HEX), text(skewed(dice, 50_000, rows)), addresses(skewed(dice, 5000, rows))
    variable = either(template % 3 == 0, ids, either(template % 3 == 1, numbers, peers))

    openings = words(dice, TEMPLATES, 2, 7).scatter(list(OPENINGS), list(OPENINGS.values()))
    return openings.gather(template) + either(template % 4 > 0, " " + variable) + " " + words(dice, TEMPLATES, 1, 12).gather(template)


def services(dice: Random, template: Integers) -> polars.Series:
    names = ["frontend", "cart", "checkout", "proxy", *vocabulary()[:14]]
    return pick(names, skewed(dice, len(names), TEMPLATES)).scatter(list(SERVICES), list(SERVICES.values())).gather(template)


def generate(rows: int) -> polars.DataFrame:
    dice = numpy.random.default_rng(4)
    template = skewed(dice, TEMPLATES, rows)
    service, is_error = services(dice, template), numpy.isin(template, list(ERRORS))

    columns = {
        "moment": timestamps((START + numpy.arange(rows) * SECONDS // rows) * 10**6),
        "trace": tokens(dice, rows // 4 + 1, 32, HEX).gather(numpy.arange(rows) // 4),
        "span": tokens(dice, rows, 16, HEX),
        "level": either(is_error, "ERROR", "INFO"),
        "severity": numpy.where(is_error, 17, 9),
        "service": service,
        "pod": service + "-" + text(dice.integers(0, 6, rows)),
        "body": bodies(dice, template),
    }
    return polars.DataFrame(columns)


def containing(operator: str, *searched: str) -> str:
    return "(" + f" {operator} ".join(f"body ILIKE '%{word}%'" for word in searched) + ")"


NEWEST = "SELECT moment, body FROM messages WHERE {} ORDER BY moment DESC, span LIMIT 100"
QUERIES = {
    "the newest rows of a service with two words": NEWEST.format(f"service = 'checkout' AND {containing('AND', 'failed', 'order')}"),
    "the newest rows with any of five words": NEWEST.format(containing("OR", "error", "exception", "failed", "timeout", "refused")),
    "a count of one word": "SELECT count(*) FROM messages WHERE body ILIKE '%timeout%'",
    "any of three words by service": f"SELECT service, count(*) FROM messages WHERE {containing('OR', 'exception', 'failed', 'timeout')} GROUP BY 1 ORDER BY 1",
    "two words by minute": f"""SELECT date_trunc('minute', moment), count(*) FROM messages
        WHERE {containing("AND", "connection", "reset")} GROUP BY 1 ORDER BY 1""",
}
TYPES = {"level": "LowCardinality(String)", "service": "LowCardinality(String)", "body": "String CODEC(ZSTD(1))"}
INDEXES = ("INDEX words body TYPE text(tokenizer = splitByNonAlpha)",)
WORKLOAD = Workload("messages", 1_000_000, generate, QUERIES, arrival_key="moment", best_key="service, moment", indexes=INDEXES, clickhouse_types=TYPES)
