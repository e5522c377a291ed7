"""Compares the columns of a frame with those of the stream's table, and declares the new ones, through `POST /columns`."""

from __future__ import annotations

import typing
from collections.abc import Callable, Iterator

from loghold._columns import DEPTH_MAX, ITEMS, Column, looks_like_data, path_of, walk

# Sends columns to `POST /columns` with a mode, and returns the columns of the response.
Request = Callable[[str, list[dict[str, typing.Any]]], list[dict[str, typing.Any]]]


def look_up(columns: list[Column], request: Request, has_dictionaries: bool) -> None:
    """Notes what the stream already has. The paths of one request compete like pins, so nested ones need requests of their own.

    With `has_dictionaries`, the fields of structs are the keys that some rows happen to have.
    """
    _match_names(columns, request)
    containers = [column for column in walk(columns) if column.is_container]
    for column, known in zip(containers, _look_up([column.path for column in containers], request), strict=True):
        column.has_value = known["type"] == column.kind
        has_data_keys = has_dictionaries and any(looks_like_data(field.key) for field in column.children)
        if known["type"] in ("json", "dropped") or (known["type"] is None and has_data_keys):
            column.kind = "json"
    typed, guessed = leaves(columns), set[str]()
    for column, known in zip(typed, _look_up([column.path for column in typed], request), strict=True):
        column.existing, column.obstacle = known["type"], known.get("obstacle")
        column.unit = column.unit and known.get("unit", column.unit)
        column.may_widen = not known["is_pinned"]
        column.takes_fractions = known.get("takes_fractions", False)
        if known.get("is_guessed") or (column.may_widen and not (column.existing or column.obstacle)):
            guessed.add(column.path)
    # A pin may have no column yet. The server names the column, and not the pin, as the obstacle to a path inside an existing one.
    documents = [column for column in typed if column.existing == "json" and column.depth < DEPTH_MAX]
    for column, known in zip(documents, _look_up([column.path + ITEMS for column in documents], request), strict=True):
        column.has_value = known.get("obstacle", "").startswith("the column ")
    # An empty list or map suffices to create a column that a producer has declared.
    for column in walk(columns):
        column.has_value |= any(leaf.path in guessed for leaf in leaves([column]))


def declare(columns: list[Column], request: Request, strict: bool) -> None:
    """Widens the columns that need it, and declares the new ones in order. One without a type gets that of its first value."""
    wider = [column for column in leaves(columns) if column.needs_widening]
    request("widen", [{"path": column.path, "type": column.existing} for column in wider])
    new = [column for column in walk(columns) if not (column.is_container or column.existing or column.obstacle) and (column.kind or column.depth == 1)]
    guesses = [{"path": column.path, "type": column.kind, "unit": column.unit} for column in new]
    for column, declared in zip(new, request("guess", guesses), strict=True):
        # Another producer may have been faster.
        if column.unit and declared.get("unit", column.unit) != column.unit:
            raise ValueError(f"the column {column.path} has just got the unit {declared['unit']}. No row was appended: try again.")
        if strict and column.kind and declared["type"] != column.kind:
            reason = declared.get("obstacle") or f"it has just become {declared['type']}"
            raise ValueError(f"the column {column.path} cannot get the type {column.kind}: {reason}. No row was appended.")


def leaves(columns: list[Column]) -> list[Column]:
    return [column for column in walk(columns) if column.kind and not column.is_container]


def _look_up(paths: list[str], request: Request) -> list[dict[str, typing.Any]]:
    return request("pin", [{"path": path, "type": None} for path in paths])


def _match_names(columns: list[Column], request: Request) -> None:
    """Gives each column the key of the table's column that its name finds."""
    chains = list(_chains(columns, ()))
    for chain, found in zip(chains, request("match", [{"path": chain[-1].path, "type": None} for chain in chains]), strict=True):
        parent = None
        for column, key in zip(chain, found.get("keys", ()), strict=False):
            column.key = key
            column.path = parent.path + ITEMS if parent and parent.kind == "list" else path_of(parent.path if parent else "", key)
            parent = column


def _chains(columns: list[Column], parents: tuple[Column, ...]) -> Iterator[tuple[Column, ...]]:
    """Yields each innermost column after those that contain it."""
    for column in columns:
        if column.is_container and column.children:
            yield from _chains(column.children, (*parents, column))
        else:
            yield (*parents, column)
