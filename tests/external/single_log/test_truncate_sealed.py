"""`truncate` removes sealed records only by force: as a command, through the daemon, and as a request."""

import pytest

from hold import Hold
from served_log import ServedLog, served_log  # noqa: F401 - a fixture


def seal(log: ServedLog, more: str = "") -> None:
    """Seals the records 1 to 8."""
    Hold(log.binary, log.place / "data").run("seal", "--plan", log.plan(more), "--log", log.directory)


@pytest.mark.parametrize("is_served", [False, True], ids=["alone", "through-the-daemon"])
@pytest.mark.parametrize("name", ["sealer", "archive"])
def test_the_command_removes_sealed_records_only_by_force(log: ServedLog, name: str, is_served: bool) -> None:
    seal(log, "" if name == "sealer" else f'consumer = "{name}"')
    log.run("commit", "reader", 10)
    if is_served:
        # The first change makes the daemon the writer.
        log.serve().ask("/v1/log/truncate?last=10", method="POST")
    for last in (7, 0):
        refused = log.run("truncate", "--after", last, code=1).stderr
        assert f"consumer {name} has sealed the records up to 8" in refused and "--force" in refused, refused
    assert log.json("truncate", "--after", 8)["records_removed"] == 2, "other consumers are set back"
    forced = log.run("truncate", "--after", 5, "--force").stderr
    assert "stay in the store" in forced and "loghold store continue --plan PLAN" in forced, forced
    assert log.ids() == [1, 2, 3, 4, 5]


def test_the_request_removes_sealed_records_only_by_force(log: ServedLog) -> None:
    seal(log)
    operator = log.serve()
    for query in ("last=7", "last=7&force=false"):
        refused = operator.ask(f"/v1/log/truncate?{query}", 409, "POST")
        assert refused["code"] == "sealed" and "up to 8" in refused["detail"] and "force=true" in refused["hint"]
    forced = operator.ask("/v1/log/truncate?last=7&force=true", method="POST")
    assert forced["last"] == 7 and "loghold store continue" in forced["notes"][0]


def test_records_behind_a_trim_of_all_sealed_ones_go_without_force(log: ServedLog) -> None:
    seal(log)
    log.run("trim", "--seen-by-all")
    assert "--after 0" in log.run("truncate", "--after", 3, code=3).stderr
    assert log.json("truncate", "--after", 0)["records_removed"] == 2


def test_force_does_not_remove_final_records(log: ServedLog) -> None:
    seal(log, 'retain = "unsealed"')
    for force in ([], ["--force"]):
        refused = log.run("truncate", "--after", 7, *force, code=1).stderr
        assert "are final" in refused and "--force" not in refused, refused
    refused = log.serve().ask("/v1/log/truncate?last=7&force=true", 409, "POST")
    assert refused["code"] == "conflict" and "are final" in refused["detail"]
