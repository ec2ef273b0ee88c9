/** Leaves a transaction open that its coordinator does not know, as a client with a bug does. */
const { Kafka } = require("kafkajs");
const Broker = require("kafkajs/src/broker");

async function leaveTransaction(bootstrap, topic) {
  const addPartitions = Broker.prototype.addPartitionsToTxn;
  Broker.prototype.addPartitionsToTxn = async () => ({ errors: [] });
  const kafka = new Kafka({ brokers: bootstrap.split(","), logLevel: 1 });
  const producer = kafka.producer({ transactionalId: "lost", transactionTimeout: 10_000, maxInFlightRequests: 1 });
  await producer.connect();
  const transaction = await producer.transaction();
  const timestamp = String(Date.now() - 3_600_000);
  await transaction.send({ topic, messages: [{ value: "never committed", timestamp }] });
  await producer.disconnect();
  Broker.prototype.addPartitionsToTxn = addPartitions;
}

module.exports = { leaveTransaction };

if (require.main === module) {
  leaveTransaction(...process.argv.slice(2));
}
