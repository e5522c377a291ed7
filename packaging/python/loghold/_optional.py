"""Detects and imports the optional packages."""

from __future__ import annotations

import importlib
import sys
import typing


def require(package: str, purpose: str) -> typing.Any:
    """Imports a package, or says how to install it."""
    try:
        return importlib.import_module(package)
    except ModuleNotFoundError as error:
        if error.name != package:
            raise
        raise ModuleNotFoundError(f"{purpose} needs the package {package}: run `pip install {package}`", name=package) from None


def is_instance(value: object, package: str, *classes: str) -> bool:
    """Like `isinstance`, but never imports the package."""
    module = sys.modules.get(package)
    return module is not None and isinstance(value, tuple(getattr(module, name) for name in classes))


def library_of(value: object) -> str | None:
    """Returns "pandas", "polars" or "arrow" for a frame, and None for anything else."""
    if is_instance(value, "pandas", "DataFrame"):
        return "pandas"
    if is_instance(value, "polars", "DataFrame", "LazyFrame"):
        return "polars"
    # A series also exports an Arrow stream, but its items are records.
    is_series = is_instance(value, "pandas", "Series") or is_instance(value, "polars", "Series")
    return "arrow" if hasattr(value, "__arrow_c_stream__") and not is_series else None
