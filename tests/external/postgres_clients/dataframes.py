"""Reads the server at each `postgresql://` URL with SQLAlchemy and pandas, and prints a line of JSON for each."""

import datetime
import json
import sys

import pandas
import sqlalchemy


def described(frame: pandas.DataFrame) -> dict[str, object]:
    own = frame[[name for name in frame.columns if not name.startswith("_")]]
    return {"types": {name: str(kind) for name, kind in own.dtypes.items()}, "rows": own.to_csv().splitlines()}


def read(url: str) -> dict[str, object]:
    engine = sqlalchemy.create_engine(url.replace("postgresql", "postgresql+psycopg2", 1), pool_pre_ping=True)
    with_psycopg3 = url.replace("postgresql", "postgresql+psycopg", 1)
    inspector = sqlalchemy.inspect(engine)
    events = sqlalchemy.Table("events", sqlalchemy.MetaData(), autoload_with=engine)
    hour = sqlalchemy.func.date_trunc("hour", events.c.time).label("hour")
    by_hour = (
        sqlalchemy.select(hour, sqlalchemy.func.count(), sqlalchemy.func.max(events.c.ms))
        .where(events.c.time >= datetime.datetime(2026, 3, 29, tzinfo=datetime.UTC), events.c.service.in_(["api", "db"]))
        .where(events.c.customer["city"].astext == "Lima", events.c.body.icontains("timeout"))
        .group_by(hour)
        .order_by(hour)
        .limit(8)
    )
    return {
        "schemas": inspector.get_schema_names(),
        "tables": inspector.get_table_names(),
        "columns": {column.name: str(column.type) for column in events.columns if not column.name.startswith("_")},
        "constraints": [list(events.primary_key), list(events.foreign_keys), list(events.indexes)],
        "read_sql of a string": described(pandas.read_sql("SELECT id, time, status, customer FROM events ORDER BY id", engine)),
        "read_sql of an expression": described(pandas.read_sql(by_hour, engine)),
        "read_sql_table": described(pandas.read_sql_table("events", with_psycopg3).sort_values("id", ignore_index=True)),
    }


for url in sys.argv[1:]:
    print(json.dumps(read(url)))
