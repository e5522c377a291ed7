"""Judges figures by their goals. docs/benchmarks.md names the same goals."""


def at_most(value: float, bound: float) -> str:
    return f"goal at most {bound:,}: {'met' if value <= bound else 'MISSED'}"


def at_least(value: float, bound: float) -> str:
    return f"goal at least {bound:,}: {'met' if value >= bound else 'MISSED'}"
