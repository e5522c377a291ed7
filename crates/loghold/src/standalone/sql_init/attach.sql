-- The tables of `loghold serve`, with the newest records, for DuckDB 1.4 and later. Made by `loghold sql-init duckdb --attach`.
ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT '@URL@', AUTHORIZATION_TYPE 'none');
