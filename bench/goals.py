"""Compares benchmark results with the thresholds that the benchmarks use as regression checks."""


def at_most(value: float, bound: float) -> str:
    return f"goal at most {bound:,}: {'met' if value <= bound else 'MISSED'}"


def at_least(value: float, bound: float) -> str:
    return f"goal at least {bound:,}: {'met' if value >= bound else 'MISSED'}"
