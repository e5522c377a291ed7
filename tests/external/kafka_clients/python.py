"""The clients of Kafka in Python, with their default settings. The programs for the other languages behave in the same way.

`CLIENT produce TOPIC CODEC` sends a record for each number on stdin, and prints the number and the offset when it is acknowledged.
`CLIENT consume TOPIC GROUP COUNT` prints the offset, the key, the header and the value of so many records, and commits.
"""

import asyncio
import functools
import sys

ADDRESS = "127.0.0.1:9092"


def record(number: int) -> dict[str, object]:
    return {"key": b"k%d" % number, "value": b'{"n":%d}' % number, "headers": [("h", b"v%d" % number)]}


def show(offset: int, key: bytes, headers: list[tuple[str, bytes]], value: bytes) -> None:
    print(offset, key.decode(), dict(headers)["h"].decode(), value.decode(), flush=True)


def confluent_produce(topic: str, codec: str, **settings: object) -> None:
    import confluent_kafka

    producer = confluent_kafka.Producer({"bootstrap.servers": ADDRESS, "compression.type": codec, **settings})
    for number in map(int, sys.stdin):
        producer.produce(topic, **record(number), on_delivery=lambda error, sent, number=number: error or print(number, sent.offset()))
        producer.poll(0)
    producer.flush()


def confluent_consume(topic: str, group: str, count: int) -> None:
    import confluent_kafka

    consumer = confluent_kafka.Consumer({"bootstrap.servers": ADDRESS, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    for _ in range(count):
        found = consumer.poll()
        show(found.offset(), found.key(), found.headers(), found.value())
    consumer.close()


def kafka_python_produce(topic: str, codec: str) -> None:
    import kafka

    producer = kafka.KafkaProducer(bootstrap_servers=ADDRESS, compression_type=None if codec == "none" else codec)
    sent = [(number, producer.send(topic, **record(number))) for number in map(int, sys.stdin)]
    producer.flush()
    for number, answer in sent:
        print(number, answer.get().offset)
    producer.close()


def kafka_python_consume(topic: str, group: str, count: int) -> None:
    import kafka

    consumer = kafka.KafkaConsumer(topic, bootstrap_servers=ADDRESS, group_id=group, auto_offset_reset="earliest")
    for _, found in zip(range(count), consumer, strict=False):
        show(found.offset, found.key, found.headers, found.value)
    consumer.close()


async def aiokafka_produce(topic: str, codec: str) -> None:
    import aiokafka

    async with aiokafka.AIOKafkaProducer(bootstrap_servers=ADDRESS, compression_type=None if codec == "none" else codec) as producer:
        sent = []
        while lines := await asyncio.to_thread(sys.stdin.buffer.readlines, 500):
            sent += [(number, await producer.send(topic, **record(number))) for number in map(int, lines)]
        for number, answer in sent:
            print(number, (await answer).offset)


async def aiokafka_consume(topic: str, group: str, count: int) -> None:
    import aiokafka

    async with aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=ADDRESS, group_id=group, auto_offset_reset="earliest") as consumer:
        for _ in range(count):
            found = await consumer.getone()
            show(found.offset, found.key, found.headers, found.value)


CLIENTS = {
    "confluent-kafka": (confluent_produce, confluent_consume),
    "confluent-kafka-idempotent": (functools.partial(confluent_produce, **{"enable.idempotence": True}), confluent_consume),
    "kafka-python": (kafka_python_produce, kafka_python_consume),
    "aiokafka": (aiokafka_produce, aiokafka_consume),
}

if __name__ == "__main__":
    client, verb, topic, *rest = sys.argv[1:]
    produce, consume = CLIENTS[client]
    if work := produce(topic, *rest) if verb == "produce" else consume(topic, rest[0], int(rest[1])):
        asyncio.run(work)
