"""The events that `bench query` asks about. Large tables repeat a few batches with other times and ids, because Python would
take hours to make each event."""

import datetime
import itertools
import json
import random
from collections.abc import Iterator

import numpy
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

import spans
from streams import BATCH, flat_event

START = datetime.datetime(2026, 9, 21, tzinfo=datetime.UTC)
# How often each kind of post is among the events of a social network, in thousandths.
COLLECTIONS = {"like": 450, "follow": 360, "post": 90, "repost": 58, "block": 14, "profile": 12, "list_item": 8, "list_block": 4, "gate": 3, "list": 1}
USERS, WORDS, TEMPLATES = 400_000, 20_000, 200


def moment(seconds: float) -> str:
    return (START + datetime.timedelta(seconds=seconds)).isoformat(timespec="microseconds").removesuffix("+00:00") + "Z"


def social(count: int) -> Iterator[bytes]:
    """Gives batches of nested events of about 400 bytes. A few users cause many of them, and most users one or two."""
    dice = random.Random(1)
    users = [f"user:{dice.getrandbits(108):027x}" for _ in range(USERS)]
    words = ["".join(dice.choices("etaoinshrdlu", k=dice.randrange(2, 9))) for _ in range(WORDS)]

    def user() -> str:
        return users[int(USERS * dice.random() ** 3)]

    def event(number: int) -> dict[str, object]:
        made: dict[str, object] = {"author": user(), "time": moment(number / 50 + dice.random() / 50)}
        if dice.random() < 0.006:
            return made | {"kind": "account", "account": {"is_active": True, "number": number}}
        [collection] = dice.choices(list(COLLECTIONS), list(COLLECTIONS.values()))
        operation = "create" if dice.random() < 0.95 else dice.choice(["delete", "delete", "update"])
        change: dict[str, object] = {"revision": f"{number:07x}{dice.getrandbits(24):06x}", "operation": operation, "collection": f"social.feed.{collection}"}
        content: dict[str, object] = {"created_at": moment(number / 50 - dice.random())}
        if collection == "post":
            content |= {"text": " ".join(words[int(WORDS * dice.random() ** 4)] for _ in range(dice.randrange(1, 40))), "languages": ["en"]}
        else:
            content["subject"] = {"digest": f"{dice.getrandbits(224):056x}", "address": f"{user()}/post/{dice.getrandbits(52):013x}"}
        if operation != "delete":
            change |= {"content": content, "digest": f"{dice.getrandbits(224):056x}"}
        return made | {"kind": "change", "change": change}

    for first in range(0, count, BATCH):
        yield "".join(json.dumps(event(number), separators=(",", ":")) + "\n" for number in range(first, first + BATCH)).encode()


def flat(count: int) -> Iterator[bytes]:
    """Gives batches of flat events. Each batch is one second."""
    dice, mark = random.Random(1), "#" * 19

    def line(number: int) -> str:
        return json.dumps(flat_event(number, dice) | {"time": f"{mark}.{number % BATCH:03}Z"}, separators=(",", ":")) + "\n"

    templates = ["".join(map(line, range(first, first + BATCH))).encode() for first in range(0, TEMPLATES * BATCH, BATCH)]
    for second, template in zip(range(count // BATCH), itertools.cycle(templates)):
        yield template.replace(mark.encode(), moment(second)[: len(mark)].encode())


class Spans:
    """A request of spans, and the places of its ids and times."""

    def __init__(self, body: bytes) -> None:
        self.bytes = numpy.frombuffer(body, numpy.uint8)
        ids: list[range] = []
        times: list[range] = []
        end = 0
        for span in ExportTraceServiceRequest.FromString(body).resource_spans[0].scope_spans[0].spans:
            moments = [nanos.to_bytes(8, "little") for nanos in (span.start_time_unix_nano, span.end_time_unix_nano)]
            for places, values in ((ids, [span.trace_id[:8], span.trace_id[8:], span.span_id, span.parent_span_id]), (times, moments)):
                for value in filter(None, values):
                    end = body.index(value, end) + 8
                    places.append(range(end - 8, end))
        self.ids, self.times = numpy.array(ids), numpy.array(times)

    def varied(self, later_nanos: int, dice: random.Random) -> bytes:
        body = self.bytes.copy()
        body[self.ids] ^= numpy.frombuffer(dice.randbytes(8), numpy.uint8)
        body[self.times] = (body[self.times].view("<u8") + numpy.uint64(later_nanos)).view(numpy.uint8)
        return body.tobytes()


def traces(count: int) -> Iterator[bytes]:
    """Gives requests of OTLP with a thousand spans for each second. No two requests share an id."""
    dice, templates = random.Random(2), [Spans(body) for body in spans.requests(TEMPLATES * spans.BATCH)]
    for number in range(count // spans.BATCH):
        yield templates[number % TEMPLATES].varied((number - number % TEMPLATES) * spans.BATCH * 10**6, dice)
