// Two clients of a schema registry, which read each other's data: node schema_registry.js URL SCHEMAS
const assert = require("node:assert/strict");
const fs = require("node:fs");
const confluent = require("@confluentinc/schemaregistry");
const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
const { create } = require("@bufbuild/protobuf");
const { ApiSchema } = require("@bufbuild/protobuf/wkt");

const [url, schemas] = process.argv.slice(2);
const { VALUE } = confluent.SerdeType;
// Without a cache, so that each step reaches the registry.
const client = () => new confluent.SchemaRegistryClient({ baseURLs: [url] });
const kafkajs = () => new SchemaRegistry({ host: url });

async function main() {
  const order = { id: 7, note: "größer", counts: { a: -1 } };
  const assertOrder = ({ id, note, counts }) => assert.deepEqual({ id, note, counts: { ...counts } }, order);
  for (const [name, ending] of [["Avro", "avsc"], ["Json", "json"], ["Protobuf", "proto"]]) {
    const [topic, subject] = [`js-${ending}`, `js-${ending}-value`];
    const schema = { type: name.toUpperCase(), schema: fs.readFileSync(`${schemas}/order.${ending}`, "utf8") };
    const { id } = await kafkajs().register(schema, { subject });
    assert.equal((await kafkajs().register(schema, { subject })).id, id);
    assert.equal(await kafkajs().getRegistryIdBySchema(subject, schema), id);
    let data = await kafkajs().encode(await kafkajs().getLatestSchemaId(subject), order);
    assertOrder(await kafkajs().decode(data));
    if (ending === "proto") {
      // This client leaves out the position of the message.
      data = Buffer.concat([data.subarray(0, 5), Buffer.of(0), data.subarray(5)]);
    } else {
      const serializer = new confluent[`${name}Serializer`](client(), VALUE, { useLatestVersion: true });
      assertOrder(await kafkajs().decode(await serializer.serialize(topic, order)));
    }
    assertOrder(await new confluent[`${name}Deserializer`](client(), VALUE, {}).deserialize(topic, data));
  }
  const serializer = new confluent.ProtobufSerializer(client(), VALUE, { autoRegisterSchemas: true });
  serializer.registry.add(ApiSchema);
  const data = await serializer.serialize("js-api", create(ApiSchema, { methods: [{ name: "m" }] }));
  assert.equal((await new confluent.ProtobufDeserializer(client(), VALUE, {}).deserialize("js-api", data)).methods[0].name, "m");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
