// The broker for tests of the npm package, with kafkajs. Run by `conformance/tests/test_packages.py`, beside the installed packages.
"use strict";

const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { readdirSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { Broker } = require("kalda");
const { Kafka, logLevel } = require("kafkajs");

const directories = () => readdirSync(tmpdir()).filter((name) => name.startsWith("kalda-"));

test("kafkajs sends and reads", async () => {
  const before = directories();
  const kafka = await Broker.start({ topics: { orders: 3 } });
  const client = new Kafka({ brokers: kafka.brokers, logLevel: logLevel.ERROR });
  const admin = client.admin();
  await admin.connect();
  const { topics } = await admin.fetchTopicMetadata({ topics: ["orders"] });
  assert.equal(topics[0].partitions.length, 3);
  await admin.disconnect();
  const producer = client.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "hello" }] });
  await producer.disconnect();
  const consumer = client.consumer({ groupId: "g" });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const value = await new Promise((resolve) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) });
  });
  await consumer.disconnect();
  await kafka.stop();
  assert.equal(value, "hello");
  assert.deepEqual(directories(), before);
});

test("a broker that cannot start says why", async () => {
  await assert.rejects(Broker.start({ settings: { "log.retention.hours": "soon" } }), /log\.retention\.hours/);
});

test("a program need not stop its broker", async () => {
  const program = 'require("kalda").Broker.start().then((kafka) => console.log(kafka.bootstrapServers))';
  const child = spawn(process.execPath, ["-e", program], { cwd: __dirname, stdio: ["ignore", "pipe", "inherit"] });
  const [[address]] = await Promise.all([once(child.stdout, "data"), once(child, "exit")]);
  assert.match(address.toString(), /^127\.0\.0\.1:\d+\n$/);
});
