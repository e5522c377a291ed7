"""Reads a table with PyIceberg, in a process that `own_network.apart` has started."""

import json
import os
import typing

from pyiceberg.catalog import load_catalog


def read_column(environment: dict[str, str], uri: str, table: str, name: str) -> list[typing.Any]:
    """Returns the values in the order of their records. They have to be values of JSON."""
    os.environ.clear()
    os.environ.update(environment)
    rows = load_catalog("loghold", type="rest", uri=uri).load_table(table).scan().to_arrow().sort_by("_record")
    return list(json.loads(json.dumps(rows[name].to_pylist())))
