"""Producers and consumers for the server's Kafka port."""

import contextlib
import typing
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

from hold import RUN_SECONDS_MAX
from stream_daemon import Daemon

BROKER = {"bootstrap.servers": "127.0.0.1:9092"}


def send(topic: str, *records: dict[str, typing.Any], **settings: object) -> list[int | str]:
    """Returns the offset of each record, or the name of its error."""
    producer, answers = Producer(BROKER | settings), []
    for record in records:
        producer.produce(topic, **record, on_delivery=lambda error, sent: answers.append(error.name() if error else sent.offset()))
    assert producer.flush(RUN_SECONDS_MAX) == 0
    return answers


@contextlib.contextmanager
def member(group: str, topic: str, **settings: object) -> Iterator[Consumer]:
    consumer = Consumer(BROKER | {"group.id": group, "auto.offset.reset": "earliest", "heartbeat.interval.ms": 200} | settings)
    consumer.subscribe([topic])
    yield consumer
    consumer.close()


def take(consumer: Consumer, count: int) -> list[Message]:
    found = consumer.consume(count, RUN_SECONDS_MAX)
    assert [one.error() for one in found] == [None] * count
    return found


def refused(answers: dict[str, typing.Any]) -> KafkaError:
    with pytest.raises(KafkaException) as caught:
        next(iter(answers.values())).result(RUN_SECONDS_MAX)
    return caught.value.args[0]


def positions(daemon: Daemon, stream: str) -> dict[str, int]:
    return {one["name"]: one["position"] for one in daemon.ask(f"/v1/streams/{stream}")["consumers"]}
