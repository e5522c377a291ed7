"""Takes the Iceberg table in a bucket through every kind of change, for the tests of several engines."""

import json
import urllib.request
from collections.abc import Iterator
from typing import Any

from daemons import HELD, Member, by_sql
from hold import until

OPTIONS = (*HELD, "--seal-after", "10ms", "--store-iceberg")
FOLDER = "s3://shared/tables/default/a"


def seal(member: Member, *rows: dict[str, Any]) -> None:
    member.post("a", json.dumps(rows).encode())
    until(lambda: member.ask("/v1/streams/a")["unsealed"] == 0, "the records are sealed")


def metadata(member: Member) -> Any:
    with urllib.request.urlopen(f"http://127.0.0.1:{member.engines}/v1/bucket/namespaces/default/tables/a") as response:
        return json.load(response)["metadata"]


def rows(member: Member) -> Any:
    return by_sql(member, "SELECT _record, n, v, code FROM a ORDER BY _record")


def stages(members: list[Member]) -> Iterator[tuple[str, Member]]:
    """Yields the name of each change once the bucket has it, with the owner."""
    owner, successor, _ = members
    owner.join(*OPTIONS)
    seal(owner, {"n": 1, "v": 1, "code": 7}, {"n": 2, "v": -2, "code": 8})
    seal(owner, {"n": 3, "v": 2.5, "code": 9})
    # The command saves the wait for the server's next version.
    owner.run("store", "iceberg", FOLDER)
    yield "widening", owner

    owner.run("stream", "pin", "a", "code", "text", "--server", owner.address)
    yield "pin", owner

    for n in range(4, 24):
        seal(owner, {"n": n, "v": n / 4, "code": f"c{n}"})
    until(lambda: owner.ask("/v1/streams/a")["chunks"] < 20, "chunks are compacted")
    owner.stop()
    owner.join(*OPTIONS)
    assert "replace" in [snapshot["summary"]["operation"] for snapshot in metadata(owner)["snapshots"]]
    yield "compaction", owner

    owner.run("stream", "erase", "a", "--where", "n IN (2, 5)", "--yes", "--server", owner.address)
    until(lambda: metadata(owner)["snapshots"][-1]["summary"]["total-records"] == "21", "the erasure is published")
    assert all(int(snapshot["summary"]["total-records"]) == 21 for snapshot in metadata(owner)["snapshots"])
    yield "erasure", owner

    before = metadata(owner)
    successor.join(*OPTIONS)
    seal(owner, {"n": 24, "v": 0, "code": "last"})
    owner.kill()
    successor.until_role("owner")
    until(lambda: metadata(successor)["snapshots"][-1]["summary"]["total-records"] == "22", "the successor publishes", 70)
    after = metadata(successor)
    assert (after["table-uuid"], after["snapshots"][0]) == (before["table-uuid"], before["snapshots"][0])
    yield "failover", successor
