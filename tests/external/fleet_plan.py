"""The plan and the intervals of a test fleet."""

from hold import Hold

PLAN = """
dataset = "trial"
store = "{store}"
numbering = "one-per-block"
finality = {{ lag = 0 }}
[cut]
records = 10
[[table]]
file = "records.parquet"
columns = "raw"
"""
SIGNS = ("--every", "900ms", "--drain", "500ms")
LOOKS = ("--every", "200ms", "--silent-after", "3s", "--lost-after", "5s")


def follow_last_plan(hold: Hold, url: str, rows: list[dict[str, object]]) -> bool:
    """Whether these workers follow a plan that a planner would leave as it is.

    Counting copies is not enough: if the first plan knew only some workers, all copies are in place for a
    moment before the next plan balances them.
    """
    run = hold.run("fleet", "place", "--fleet", url, "--dry-run", "-o", "json", code=None)
    if run.code != 0:
        return False
    [planned] = run.json()
    return not planned["is_new"] and all(row["plan"] == planned["plan"] for row in rows)
