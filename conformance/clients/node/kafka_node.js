// Checks kafka-node, which sends the requests of Kafka 0.8 to 0.10: `node kafka_node.js BOOTSTRAP TOPIC`,
// in a directory with kafka-node. Exits with code 1 and one line if a record is missing.
const path = require("path");
const { KafkaClient, Producer, ConsumerGroup } = require(path.join(process.cwd(), "node_modules", "kafka-node"));

const [bootstrap, topic] = process.argv.slice(2);
const CODECS = { none: 0, gzip: 1 };
const COUNT = 50;

function stop(problem) {
  console.error(problem);
  process.exit(1);
}

function called(target, method, ...args) {
  return new Promise((done, fail) => {
    target[method](...args, (error, result) => (error ? fail(error) : done(result)));
  });
}

async function produce() {
  const client = new KafkaClient({ kafkaHost: bootstrap });
  await new Promise((done) => client.once("ready", done));
  await called(client, "createTopics", [{ topic, partitions: 1, replicationFactor: 1 }]);
  await called(client, "refreshMetadata", [topic]);
  const producer = new Producer(client, { requireAcks: 1 });
  let next = 0;
  for (const [name, attributes] of Object.entries(CODECS)) {
    const messages = Array.from({ length: COUNT }, (_, n) => `v${next + n}`);
    const result = await called(producer, "send", [{ topic, messages, attributes, partition: 0 }]);
    if (result[topic][0] !== next) stop(`${name}: base offset is ${result[topic][0]} instead of ${next}`);
    next += COUNT;
  }
  client.close();
  return next;
}

function consume(count) {
  const options = { kafkaHost: bootstrap, groupId: topic, fromOffset: "earliest", autoCommit: false };
  const consumer = new ConsumerGroup(options, [topic]);
  return new Promise((done) => {
    let next = 0;
    consumer.on("error", (error) => stop(`the consumer failed: ${error}`));
    consumer.on("message", (message) => {
      if (message.value !== `v${next}`) stop(`record ${message.offset} is ${message.value} instead of v${next}`);
      next += 1;
      if (next === count) consumer.commit(true, () => consumer.close(true, done));
    });
  });
}

setTimeout(() => stop("the records did not arrive within a minute"), 60000).unref();
produce().then(consume).then(() => process.exit(0)).catch((error) => stop(error.stack || error));
