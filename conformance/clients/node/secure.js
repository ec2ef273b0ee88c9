// Logs in with kafkajs over TLS: `node secure.js BOOTSTRAP TOPIC`, in a directory with kafkajs.
//
// The mechanism, the account and the CA, or a certificate instead of an account, come from the environment. Sends a record and reads it back, and then expects that
// a wrong password is refused. Exits with code 1 and one line if something differs.
const fs = require("fs");
const path = require("path");
const { Kafka, logLevel } = require(path.join(process.cwd(), "node_modules", "kafkajs"));

const [bootstrap, topic] = process.argv.slice(2);
const { CONFORMANCE_USER: username, CONFORMANCE_CA: authority, CONFORMANCE_CERTIFICATE: certificate } = process.env;
const mechanism = process.env.CONFORMANCE_MECHANISM.toLowerCase();
const right = process.env.CONFORMANCE_TOKEN || process.env.CONFORMANCE_PASSWORD;
const own = certificate ? { cert: fs.readFileSync(certificate), key: fs.readFileSync(process.env.CONFORMANCE_KEY) } : {};

function client(password) {
  const oauthBearerProvider = async () => ({ value: password });
  const account = mechanism === "oauthbearer" ? { mechanism, oauthBearerProvider } : { mechanism, username, password };
  return new Kafka({
    clientId: "conformance",
    brokers: [bootstrap],
    logLevel: logLevel.NOTHING,
    ssl: { ca: [fs.readFileSync(authority)], ...own },
    sasl: mechanism ? account : undefined,
  });
}

async function run() {
  const kafka = client(right);
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: "secret" }] });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: topic });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const value = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) }).catch(reject);
  });
  await consumer.disconnect();
  if (value !== "secret") {
    throw new Error(`consumed ${value}`);
  }
  if (!mechanism || mechanism === "oauthbearer") {
    return; // kafkajs does not read the refusal of a token, which arrives as a challenge.
  }
  const refused = await client("wrong").admin().connect().then(() => null, (error) => error);
  if (refused === null || refused.name !== "KafkaJSSASLAuthenticationError") {
    throw new Error(`a wrong password ends with ${refused}`);
  }
}

run().then(
  () => process.exit(0),
  (error) => {
    console.log(error.message);
    process.exit(1);
  },
);
