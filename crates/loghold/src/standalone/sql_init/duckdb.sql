-- The chunks of a Loghold data directory, for DuckDB 1.4 and later. Made by `loghold sql-init duckdb`; use it as
--   loghold sql-init duckdb > loghold.sql; duckdb -init loghold.sql
-- Where `loghold serve` runs, this line is enough, and the tables have records that are not sealed yet:
--   ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT 'http://127.0.0.1:9000', AUTHORIZATION_TYPE 'none');

-- A dataset's name stands for its SHA-256; an id stands for itself.
CREATE OR REPLACE MACRO loghold_dataset(dataset) AS
  CASE WHEN regexp_full_match(dataset, '0x[0-9a-fA-F]{64}') THEN lower(dataset) ELSE '0x' || sha256(dataset) END;

-- Chunks that were deleted or replaced, and whose files somebody still reads.
CREATE OR REPLACE MACRO loghold_hidden() AS TABLE
  SELECT parse_filename(file) AS chunk, regexp_replace(file, '[^/]*/[^/]*$', 'dataset_id=') AS data_dir
  FROM glob(@HIDDEN@);

-- The value that a directory of a chunk's file names.
CREATE OR REPLACE MACRO loghold_part(path, part) AS
  regexp_extract(path, '.*/' || part || '=([^/]*)/', 1);

-- The blocks in a range at which a chunk begins within another one. Only chunks of other programs can overlap.
CREATE OR REPLACE MACRO loghold_repeated(dataset, table_name, from_block, before_block) AS TABLE
  SELECT first_block FROM (
    SELECT DISTINCT
      loghold_part(file, 'chunk') AS chunk,
      loghold_part(file, 'first_block')::UBIGINT AS first_block,
      loghold_part(file, 'last_block')::UBIGINT AS last_block
    FROM glob(@GLOBS@))
  WHERE first_block < before_block AND last_block >= from_block AND chunk NOT IN (SELECT chunk FROM loghold_hidden())
  QUALIFY first_block <= max(last_block) OVER (ORDER BY first_block, chunk ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING);

-- The rows of all chunks that have a block from `from_block` to before `before_block`: whole chunks, and only their files
-- are opened. Compare the table's own block number as well to cut the rows; with `columns = "auto"` it is `_record - 1`.
-- `table_name` may be a pattern, as '*' where each chunk names its file anew. A chunk that is removed meanwhile ends the query
-- with an error; `loghold with` keeps that from happening. A column that some chunks lack is null there, and one that was widened
-- is a double in all. Where all chunks have the same columns and types, `by_name := false` saves a look into each of them,
-- about 0.2 ms a chunk; with `columns = "auto"` it would round fractions. What is hidden is listed before the chunks and after
-- them, in the order of the tables below: so nothing is counted twice, or not at all, that is replaced in between.
--
-- A table that shapes itself may have columns of any name, and partitions would hide one that is called `chunk`: it keeps its
-- name here, and the directory's value is `chunk_1`. Only without `by_name` are the directories read as partitions, because
-- DuckDB 1.5 needs them to leave a file unopened. The twins of whole numbers are left out, except for those inside of structs.
CREATE OR REPLACE MACRO loghold_chunks(
    dataset, table_name, from_block := 0, before_block := 18446744073709551615, by_name := true) AS TABLE
  SELECT
    COLUMNS(lambda c: NOT regexp_full_match(c,
      'loghold (file|chunk [12]|dir [12])|_twin_[0-9]+' || if(by_name, '', '|chunk|dataset_id|first_block|last_block'))),
    loghold_part("loghold file", 'chunk') AS chunk,
    loghold_part("loghold file", 'dataset_id') AS dataset_id,
    loghold_part("loghold file", 'first_block')::UBIGINT AS first_block,
    loghold_part("loghold file", 'last_block')::UBIGINT AS last_block
  FROM
    loghold_hidden() AS before("loghold chunk 1", "loghold dir 1")
    RIGHT JOIN read_parquet(
      @GLOBS@,
      union_by_name = by_name,
      filename = 'loghold file',
      hive_partitioning = NOT by_name,
      hive_types_autocast = false)
    ON "loghold chunk 1" = loghold_part("loghold file", 'chunk') AND starts_with("loghold file", "loghold dir 1")
    LEFT JOIN loghold_hidden() AS after("loghold chunk 2", "loghold dir 2")
    ON "loghold chunk 2" = loghold_part("loghold file", 'chunk') AND starts_with("loghold file", "loghold dir 2")
  -- DuckDB 1.5 skips the rows of a file only if the range is one condition. It tests each row, so it is spared where it can be.
  WHERE (NOT by_name OR (from_block = 0 AND before_block = 18446744073709551615) OR if(
      TRY_CAST(loghold_part("loghold file", 'first_block') AS UBIGINT) < before_block,
      TRY_CAST(loghold_part("loghold file", 'last_block') AS UBIGINT) >= from_block, false))
    AND (by_name OR COLUMNS(lambda c: c = if(by_name, 'loghold file', 'first_block'))::UBIGINT < before_block)
    AND (by_name OR COLUMNS(lambda c: c = if(by_name, 'loghold file', 'last_block'))::UBIGINT >= from_block)
    AND (SELECT if(count(*) = 0, true, error('two chunks have the block ' || min(first_block)
        || ': run it again, and if that stays, use `loghold with` or remove one of them'))
      FROM loghold_repeated(dataset, table_name, from_block, before_block))
    AND CASE WHEN ("loghold chunk 1" IS NULL) = ("loghold chunk 2" IS NULL) THEN "loghold chunk 1" IS NULL
      ELSE error('chunks were replaced or removed while the query listed them: run it again') END;

-- The rows of the files that a lease holds, once the variable `loghold_files` is their list: what is printed inside of
-- `loghold with` sets it.
CREATE OR REPLACE MACRO loghold_leased(table_name) AS TABLE
  SELECT
    COLUMNS(lambda c: NOT regexp_full_match(c, 'loghold file|_twin_[0-9]+')),
    loghold_part("loghold file", 'chunk') AS chunk,
    loghold_part("loghold file", 'dataset_id') AS dataset_id,
    loghold_part("loghold file", 'first_block')::UBIGINT AS first_block,
    loghold_part("loghold file", 'last_block')::UBIGINT AS last_block
  FROM read_parquet(
    list_filter(getvariable('loghold_files'), lambda file: file LIKE '%/' || table_name || '.parquet'),
    union_by_name = true,
    filename = 'loghold file',
    hive_partitioning = false);
