// Checks no-kafka, which sends the requests of Kafka 0.9: `node no_kafka.js BOOTSTRAP TOPIC`, in a
// directory with no-kafka. Exits with code 1 and one line if a record is missing.
const path = require("path");
const { Producer, GroupConsumer, SimpleConsumer, COMPRESSION_GZIP, COMPRESSION_NONE, COMPRESSION_SNAPPY, EARLIEST_OFFSET } =
  require(path.join(process.cwd(), "node_modules", "no-kafka"));

const [connectionString, topic] = process.argv.slice(2);
const CODECS = [COMPRESSION_NONE, COMPRESSION_GZIP, COMPRESSION_SNAPPY];
const COUNT = 50;
const logger = { logLevel: 0 };

function expect(holds, otherwise) {
  if (!holds) throw new Error(otherwise);
}

async function produce() {
  const producer = new Producer({ connectionString, logger, requiredAcks: -1 });
  await producer.init();
  // It looks up the leader for ten records at a time, and sends those that found none after the others.
  while ((await producer.client.findLeader(topic, 0).catch(() => -1)) < 0);
  let next = 0;
  for (const codec of CODECS) {
    const messages = Array.from({ length: COUNT }, (_, n) => ({ topic, partition: 0, message: { key: "k", value: `v${next + n}` } }));
    const results = await producer.send(messages, { codec });
    expect(results.every((result) => !result.error), `codec ${codec}: ${results[0].error}`);
    next += COUNT;
  }
  await producer.end();
  return next;
}

// Resolves when `subscribe` has delivered all records to its handler.
function received(count, subscribe) {
  return new Promise((done, fail) => {
    let next = 0;
    const handler = async (messages) => {
      for (const { offset, message } of messages) {
        const value = message.value.toString("utf8");
        if (Number(value.slice(1)) < next) fail(new Error(`record ${offset} repeats ${value}`));
        if (value !== `v${next}`) fail(new Error(`record ${offset} is ${value} instead of v${next}`));
        next += 1;
      }
      if (next === count) done();
    };
    subscribe(handler).catch(fail);
  });
}

async function consume(count) {
  const simple = new SimpleConsumer({ connectionString, logger });
  await simple.init();
  await received(count, (handler) => simple.subscribe(topic, 0, { time: EARLIEST_OFFSET }, handler));
  await simple.end();
  const group = new GroupConsumer({ connectionString, logger, groupId: topic, startingOffset: EARLIEST_OFFSET });
  await received(count, (handler) => group.init([{ subscriptions: [topic], handler }]));
  await group.commitOffset([{ topic, partition: 0, offset: count - 1 }]);
  await group.end();
}

async function main() {
  await consume(await produce());
}

setTimeout(() => { console.error("the records did not arrive within a minute"); process.exit(1); }, 60000).unref();
main().then(() => process.exit(0)).catch((error) => { console.error(error.stack || error); process.exit(1); });
