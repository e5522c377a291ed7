"""The packaged Prometheus alert rules."""

import functools
import pathlib
from typing import Any

import yaml

ROOT = pathlib.Path(__file__).parents[2]


@functools.cache
def alerts() -> Any:
    [group] = yaml.safe_load((ROOT / "packaging/prometheus/alerts.yaml").read_text(encoding="utf-8"))["groups"]
    return group["rules"]
