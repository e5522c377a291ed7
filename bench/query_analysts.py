"""The 40 queries of analysts from the external tests, over a larger table, as CPU time beside DuckDB's."""

import pathlib

import query_duckdb
from query_duckdb import Query, QueryFailed, Table
from streams import Daemon

LINES = (pathlib.Path(__file__).parent.parent / "tests/external/analyst_queries.sql").read_text().splitlines()
SQL = {title.removeprefix("-- "): sql for title, sql in zip(LINES[::2], LINES[1::2], strict=True)}
UNSUPPORTED = {"the view before each purchase": "ASOF JOIN"}
# DuckDB rounds a part of an average of intervals to millionths of a day.
VISIT_LENGTH = "mean and median length of a visit"
EXACT_SQL = {VISIT_LENGTH: SQL[VISIT_LENGTH].replace("avg(length)", "to_microseconds((sum(epoch_us(length)) // count(*))::BIGINT)")}
QUERIES = [Query(name, sql, is_ordered=True, exact_sql=EXACT_SQL.get(name)) for name, sql in SQL.items()]

# Events of a shop at distinct times within 40 days. They come in runs of three by one user. Users have 20 events on average,
# and a few have thousands.
SHOP = Table(
    "events",
    """SELECT
  i + 1 AS _record,
  i + 1 AS id,
  strftime(TIMESTAMP '2026-03-01' + to_milliseconds(i * step + (h % step)::BIGINT), '%Y-%m-%dT%H:%M:%S.%gZ') AS ts,
  'u' || visitor AS user_id,
  event,
  '/p/' || (h >> 24) % 8 AS page,
  ms,
  CASE (h >> 28) % 22 WHEN 0 THEN 404 WHEN 1 THEN 500 ELSE 200 END::BIGINT AS status,
  {country: ['US', 'DE', 'JP'][1 + visitor % 3], zone: ['America/New_York', 'Europe/Berlin', 'Asia/Tokyo'][1 + visitor % 3]} AS geo,
  {variant: ['a', 'b'][1 + visitor % 2]} AS labels,
  format(['served in {} ms', 'Timeout after {} ms', 'cache timeout for key {}'][1 + ((h >> 36) % 3)::INT], ms) AS message,
  if(event = 'buy', (h >> 40) % 9000 / 4, NULL) AS amount,
  if(event = 'buy', [{sku: ['a', 'b'][1 + ((h >> 54) % 2)::INT], qty: 1 + ((h >> 55) % 3)::BIGINT, price: 2.5::DOUBLE},
                     {sku: ['c', 'd'][1 + ((h >> 58) % 2)::INT], qty: 1 + ((h >> 59) % 3)::BIGINT, price: 2.5::DOUBLE}], NULL) AS items
FROM (SELECT
  i,
  hash(i + 1) AS h,
  40::BIGINT * 86400000 // ROWS AS step,
  floor(pow(hash(-1 - i // 3) / pow(2, 64), 2) * ROWS / 20)::BIGINT AS visitor,
  CASE WHEN (h >> 16) % 9 < 6 THEN 'view' WHEN (h >> 16) % 9 < 8 THEN 'cart' ELSE 'buy' END AS event,
  floor(-120 * ln((hash(h) % 1000000 + 1) / 1000000))::BIGINT AS ms
  FROM range(ROWS) t(i))""",
)


def measure(served: Daemon, folder: pathlib.Path, rounds: int) -> None:
    ratios, failed = {}, []
    with query_duckdb.reference(folder, SHOP) as duck:
        for query in QUERIES:
            try:
                ratios[query.name], found = query_duckdb.measure(served, duck, query, rounds)
            except QueryFailed as error:
                if query.name in UNSUPPORTED and error.status == 400:
                    print(f"  {query.name}: rejected, because {UNSUPPORTED[query.name]} is not supported", flush=True)
                    continue
                found = str(error)
            if query.exact_sql:
                print("    DuckDB rounds its result, so Loghold's is compared with the exact one")
            if found:
                failed.append(query.name)
                print(f"  {query.name}: FAILED: {found}", flush=True)
    query_duckdb.summarize(ratios)
    assert not failed, failed
