// Testcontainers' module for Kafka with another image: containers.mjs MODULES IMAGE.
import { createRequire } from "node:module";

const [modules, image] = process.argv.slice(2);
const require = createRequire(`${modules}/`);
const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");

const RECORDS = 10;

// Creates a topic, and sends and reads records through the mapped port.
async function use(bootstrap) {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR });
  const admin = kafka.admin();
  await admin.connect();
  await admin.createTopics({ topics: [{ topic: "orders", numPartitions: 1 }] });
  await admin.disconnect();
  const producer = kafka.producer();
  await producer.connect();
  const messages = Array.from({ length: RECORDS }, (_, number) => ({ value: `value ${number}` }));
  await producer.send({ topic: "orders", messages });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: "readers" });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  let next = 0;
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`read only ${next} records`)), 40_000).unref();
    consumer.run({
      eachMessage: async ({ message }) => {
        if (message.value.toString() !== `value ${next++}`) reject(new Error(`read ${message.value}`));
        if (next === RECORDS) resolve();
      },
    });
  });
  await consumer.disconnect();
}

const container = await new KafkaContainer(image).start();
try {
  await use(`${container.getHost()}:${container.getMappedPort(9093)}`);
} finally {
  await container.stop();
}
