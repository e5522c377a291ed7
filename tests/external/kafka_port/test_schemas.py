"""Generated schemas and values, sent by Confluent's serializers, give the rows that Python's Avro and Protobuf libraries read."""

import base64
import datetime
import decimal
import http.server
import json
import os
import random
import struct
import threading
import typing
import uuid
from collections.abc import Callable

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.descriptor import FieldDescriptor

from hold import until
from kafka_client import member, send, take
from query_client import ask
from stream_daemon import Daemon, idle_daemon, running_daemon  # noqa: F401 - fixtures

SCHEMAS, VALUES = 12, 30
SYSTEM = "_record, _appended_at, _exact, _raw, _key, _headers, _sent_at, _tombstone, _schema_id"
TEXTS = ["", "a", "2026-01-02", "007", 'é"\\\n\0😀', "null"]
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)

Generator = Callable[[], typing.Any]


@pytest.fixture(name="chance")
def seeded_chance() -> random.Random:
    seed = int(os.environ.get("LOGHOLD_SEED", "1"))
    print(f"LOGHOLD_SEED={seed}")
    return random.Random(seed)


def registry() -> SchemaRegistryClient:
    return SchemaRegistryClient({"url": "http://127.0.0.1:9700"})


def integer(chance: random.Random, bits: int, is_signed: bool = True) -> int:
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if is_signed else (0, (1 << bits) - 1)
    return chance.choice([low, high, 0, 1, chance.randint(low, high), chance.randint(low, high) >> bits // 2])


def avro_type(chance: random.Random, depth: int) -> tuple[typing.Any, Generator]:
    """Returns a schema, and what generates its values."""
    name, scale = f"T{chance.getrandbits(40)}", chance.randint(0, 9)

    def moment(step: int) -> datetime.datetime:
        return EPOCH + datetime.timedelta(microseconds=chance.randint(-6 * 10**16, 25 * 10**16) // step * step)

    scalars: list[tuple[typing.Any, Generator]] = [
        ("boolean", lambda: chance.random() < 0.5),
        ("int", lambda: integer(chance, 32)),
        ("long", lambda: integer(chance, 64)),
        ("float", lambda: chance.randint(-4000, 4000) / 8),
        ("double", lambda: chance.choice([0.0, 2.0, 0.1, 1e300, 5e-324, chance.gauss(0, 1e6)])),
        ("string", lambda: chance.choice(TEXTS)),
        ("bytes", lambda: chance.randbytes(chance.randint(0, 5))),
        ({"type": "fixed", "name": name, "size": 3}, lambda: chance.randbytes(3)),
        ({"type": "enum", "name": name, "symbols": ["A", "B"]}, lambda: chance.choice("AB")),
        ({"type": "string", "logicalType": "uuid"}, lambda: uuid.UUID(int=chance.getrandbits(128))),
        ({"type": "bytes", "logicalType": "decimal", "precision": 28, "scale": scale}, lambda: decimal.Decimal(integer(chance, 90)).scaleb(-scale)),
        ({"type": "int", "logicalType": "date"}, lambda: moment(1).date()),
        ({"type": "long", "logicalType": "timestamp-millis"}, lambda: moment(1000)),
        ({"type": "long", "logicalType": "timestamp-micros"}, lambda: moment(1)),
        ({"type": "map", "values": "long"}, lambda: {key: integer(chance, 64) for key in chance.sample(TEXTS, chance.randint(0, 2))}),
    ]
    form = chance.choice(["scalar"] * 4 + ["array", "record"]) if depth < 3 else "scalar"
    if form == "array":
        items, item = avro_type(chance, depth + 1)
        schema, value = {"type": "array", "items": items}, lambda: [item() for _ in range(chance.randint(0, 3))]
    else:
        schema, value = avro_record(chance, depth + 1) if form == "record" else chance.choice(scalars)
    if chance.random() < 0.3:
        return chance.sample(["null", schema], 2), lambda: value() if chance.random() < 0.7 else None
    return schema, value


def avro_record(chance: random.Random, depth: int) -> tuple[typing.Any, Generator]:
    fields = {f"f{number}": avro_type(chance, depth) for number in range(chance.randint(1, 6))}
    schema = {"type": "record", "name": f"R{chance.getrandbits(40)}", "fields": [{"name": key, "type": kind} for key, (kind, _) in fields.items()]}
    return schema, lambda: {key: value() for key, (_, value) in fields.items()}


PROTOBUF_VALUES: dict[int, Callable[[random.Random], typing.Any]] = {
    FieldDescriptor.TYPE_BOOL: lambda chance: chance.random() < 0.5,
    FieldDescriptor.TYPE_DOUBLE: lambda chance: chance.choice([0.0, 0.1, chance.gauss(0, 1e6)]),
    FieldDescriptor.TYPE_FLOAT: lambda chance: chance.randint(-4000, 4000) / 8,
    FieldDescriptor.TYPE_STRING: lambda chance: chance.choice(TEXTS),
    FieldDescriptor.TYPE_BYTES: lambda chance: chance.randbytes(chance.randint(0, 5)),
    **dict.fromkeys([FieldDescriptor.TYPE_INT32, FieldDescriptor.TYPE_SINT32, FieldDescriptor.TYPE_SFIXED32], lambda chance: integer(chance, 32)),
    **dict.fromkeys([FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_SINT64, FieldDescriptor.TYPE_SFIXED64], lambda chance: integer(chance, 64)),
    **dict.fromkeys([FieldDescriptor.TYPE_UINT32, FieldDescriptor.TYPE_FIXED32], lambda chance: integer(chance, 32, False)),
    **dict.fromkeys([FieldDescriptor.TYPE_UINT64, FieldDescriptor.TYPE_FIXED64], lambda chance: integer(chance, 64, False)),
}


def protobuf_class(chance: random.Random, package: str) -> typing.Any:
    """Each message may contain the earlier ones."""
    file = descriptor_pb2.FileDescriptorProto(name=f"{package}.proto", package=package, syntax=chance.choice(["proto2", "proto3"]))
    for index in range(3):
        message = file.message_type.add(name=f"M{index}")
        for place, number in enumerate(chance.sample(range(1, 300), chance.randint(1, 6))):
            label = FieldDescriptor.LABEL_REPEATED if chance.random() < 0.3 else FieldDescriptor.LABEL_OPTIONAL
            field = message.field.add(name=f"f{place}", number=number, label=label, type=chance.choice(list(PROTOBUF_VALUES)))
            if index and chance.random() < 0.3:
                field.type, field.type_name = FieldDescriptor.TYPE_MESSAGE, f".{package}.M{chance.randrange(index)}"
    pool = descriptor_pool.Default()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{package}.M2"))


def protobuf_fields(chance: random.Random, descriptor: typing.Any) -> dict[str, typing.Any]:
    def value(field: typing.Any) -> typing.Any:
        return protobuf_fields(chance, field.message_type) if field.message_type else PROTOBUF_VALUES[field.type](chance)

    chosen = [field for field in descriptor.fields if chance.random() < 0.8]
    return {field.name: [value(field) for _ in range(chance.randint(0, 3))] if field.is_repeated else value(field) for field in chosen}


def as_dict(message: typing.Any) -> dict[str, typing.Any]:
    def value(field: typing.Any) -> typing.Any:
        convert = as_dict if field.message_type else lambda scalar: scalar
        if field.is_repeated:
            return [convert(item) for item in getattr(message, field.name)]
        return None if field.has_presence and not message.HasField(field.name) else convert(getattr(message, field.name))

    return {field.name: value(field) for field in message.DESCRIPTOR.fields}


def is_same(cell: typing.Any, value: typing.Any) -> bool:
    match value:
        case dict() if isinstance(cell, str):
            return json.loads(cell) == value
        case dict():
            return isinstance(cell, dict) and cell.keys() == value.keys() and all(is_same(cell[key], value[key]) for key in value)
        case list():
            return isinstance(cell, list) and len(cell) == len(value) and all(map(is_same, cell, value, strict=True))
        case bytes():
            return cell == base64.b64encode(value).decode()
        case datetime.datetime():
            return cell is not None and datetime.datetime.fromisoformat(cell) == value
        case datetime.date() | uuid.UUID():
            return cell == str(value)
        case float():
            return cell is not None and struct.pack("d", float(cell)) == struct.pack("d", value)
        case _:
            return cell == value


def assert_rows(topic: str, sent: list[bytes], decode: Callable[[bytes], typing.Any]) -> None:
    assert send(topic, *({"value": value} for value in sent)) == list(range(len(sent)))
    lines = ask(f"SELECT * EXCLUDE ({SYSTEM}) FROM {topic} ORDER BY _record").splitlines()
    for line, value in zip(lines, sent, strict=True):
        assert is_same(json.loads(line, parse_float=decimal.Decimal), decode(value) | {"_rest": None}), (topic, line, decode(value))


@pytest.mark.usefixtures("daemon")
def test_generated_avro_gives_the_rows_of_fastavro(chance: random.Random) -> None:
    for number in range(SCHEMAS):
        (schema, value), context = avro_record(chance, 0), SerializationContext(f"t{number}", MessageField.VALUE)
        serialize, deserialize = AvroSerializer(registry(), json.dumps(schema)), AvroDeserializer(registry())
        sent = [serialize(value(), context) for _ in range(VALUES)]
        assert_rows(context.topic, sent, lambda data, read=deserialize, context=context: read(data, context))
    with member("g", context.topic) as consumer:
        assert [message.value() for message in take(consumer, VALUES)] == sent


@pytest.mark.usefixtures("daemon")
def test_generated_protobuf_gives_the_rows_of_its_library(chance: random.Random) -> None:
    for number in range(SCHEMAS):
        message, context = protobuf_class(chance, f"p{number}"), SerializationContext(f"t{number}", MessageField.VALUE)
        serialize, deserialize = ProtobufSerializer(message, registry()), ProtobufDeserializer(message, schema_registry_client=registry())
        sent = [serialize(message(**protobuf_fields(chance, message.DESCRIPTOR)), context) for _ in range(VALUES)]
        messages = message.DESCRIPTOR.file.message_types_by_name.values()
        contained = {field.message_type for other in messages for field in other.fields}
        name = {"schema_type": message.DESCRIPTOR.full_name} if len(set(messages) - contained) > 1 else {}
        assert_rows(context.topic, sent, lambda data, read=deserialize, context=context, name=name: as_dict(read(data, context)) | name)


def test_another_registry_may_fail_at_first_and_be_gone_later(idle: Daemon) -> None:
    statuses = [503]

    class Registry(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_known = self.path.startswith("/schemas/ids/42?")
            body = json.dumps({"schema": '"long"'} if is_known else {"error_code": 40403}).encode()
            is_allowed = self.headers["Authorization"] == "Basic " + base64.b64encode(b"ann:secret").decode()
            self.send_response(401 if not is_allowed else statuses.pop() if statuses else 200 if is_known else 404)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    known, unknown = ({"value": b"\0\0\0\0" + bytes([number, 14])} for number in (42, 43))
    with http.server.HTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        option = ("--schema-registry", f"http://ann:secret@127.0.0.1:{server.server_port}")
        idle.serve(*option)
        assert send("t", known, unknown) == [0, 1]
        server.shutdown()
    until(lambda: (idle.place / "data/definitions/all.json").exists(), "the copy is stored")
    idle.kill()
    idle.serve(*option)
    assert send("t", known) == [2]
    assert send("t", unknown, **{"message.timeout.ms": 1000}) == ["_MSG_TIMED_OUT"]
    # A binary key may begin like a framed one, and its topic does not need the registry.
    assert send("plain", {"key": unknown["value"], "value": b'{"n":1}'}) == [0]
    assert [json.loads(line)["value"] for line in ask("SELECT value FROM t").splitlines()] == [7, None, 7]
    # Nor does such a key keep a later one of its batch from being decoded.
    own_id = registry().register_schema("t-key", Schema('"long"', "AVRO"))
    keys = [struct.pack(">bib", 0, number, 14) for number in (999, own_id)]
    assert send("t", *(known | {"key": key} for key in keys), **{"linger.ms": 1000}) == [3, 4]
    lines = ask("SELECT _key_json IS NOT NULL AS decoded FROM t ORDER BY _record")
    assert [json.loads(line)["decoded"] for line in lines.splitlines()] == [False] * 4 + [True]
    assert "secret" not in (idle.place / "serve.log").read_text() + (idle.place / "data/definitions/all.json").read_text()
