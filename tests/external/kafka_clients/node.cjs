// The client kafkajs with its default settings. `python.py` describes the arguments and the output.

const { createInterface } = require("node:readline");
const { Kafka, CompressionTypes, logLevel } = require("kafkajs");

const [verb, topic, ...rest] = process.argv.slice(2);
const kafka = new Kafka({ brokers: ["127.0.0.1:9092"], logLevel: logLevel.NOTHING });

async function produce(codec) {
  const producer = kafka.producer();
  const compression = codec === "gzip" ? CompressionTypes.GZIP : CompressionTypes.None;
  const numbers = [];
  const send = async () => {
    const own = numbers.splice(0);
    const messages = own.map((n) => ({ key: `k${n}`, value: `{"n":${n}}`, headers: { h: `v${n}` } }));
    const [{ baseOffset }] = await producer.send({ topic, compression, messages });
    console.log(own.map((n, place) => `${n} ${Number(baseOffset) + place}`).join("\n"));
  };
  await producer.connect();
  for await (const line of createInterface({ input: process.stdin })) {
    if (numbers.push(line) === 100) await send();
  }
  if (numbers.length > 0) await send();
  await producer.disconnect();
}

async function consume(groupId, count) {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 500 });
  let left = Number(count);
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  consumer.on(consumer.events.COMMIT_OFFSETS, () => left === 0 && consumer.disconnect());
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(`${message.offset} ${message.key} ${message.headers.h} ${message.value}`);
      left -= 1;
    },
  });
}

async function reset(groupId, end) {
  const admin = kafka.admin();
  await admin.resetOffsets({ groupId, topic, earliest: end === "earliest" });
  await admin.disconnect();
}

({ produce, consume, reset })[verb](...rest);
