// The serializers of confluent-kafka-go, and franz-go's client of a schema registry: check URL
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/test"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

type Order struct {
	ID   int64
	Note string
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect(holds bool, found any) {
	if !holds {
		log.Panicf("unexpected: %+v", found)
	}
}

// Without a cache, so that each step reaches the registry.
func client() schemaregistry.Client {
	return must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1])))
}

func roundTrip[T any](topic string, value *T, writer serde.Serializer, reader serde.Deserializer) *T {
	read := new(T)
	return must(read, reader.DeserializeInto(topic, must(writer.Serialize(topic, value)), read))
}

func confluent() {
	order := &Order{7, "größer"}
	read := roundTrip("go-avro", order,
		must(avrov2.NewSerializer(client(), serde.ValueSerde, avrov2.NewSerializerConfig())),
		must(avrov2.NewDeserializer(client(), serde.ValueSerde, avrov2.NewDeserializerConfig())))
	expect(*read == *order, read)
	read = roundTrip("go-json", order,
		must(jsonschema.NewSerializer(client(), serde.ValueSerde, jsonschema.NewSerializerConfig())),
		must(jsonschema.NewDeserializer(client(), serde.ValueSerde, jsonschema.NewDeserializerConfig())))
	expect(*read == *order, read)
	// Its file imports another one.
	message := &test.DependencyMessage{IsActive: true, TestMesssage: &test.TestMessage{TestString: "a"}}
	again := roundTrip("go-proto", message,
		must(protobuf.NewSerializer(client(), serde.ValueSerde, protobuf.NewSerializerConfig())),
		must(protobuf.NewDeserializer(client(), serde.ValueSerde, protobuf.NewDeserializerConfig())))
	expect(proto.Equal(again, message), again)
}

func franz() {
	registry, ctx, subject := must(sr.NewClient(sr.URLs(os.Args[1]))), context.Background(), "franz/a b"
	narrow, wide := sr.Schema{Schema: `"int"`}, sr.Schema{Schema: `"long"`}
	created := must(registry.CreateSchema(ctx, subject, narrow))
	expect(created.Version == 1 && must(registry.LookupSchema(ctx, subject, narrow)).ID == created.ID, created)
	expect(must(registry.CheckCompatibility(ctx, subject, -1, wide)).Is, wide)
	level := registry.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0]
	expect(level.Err == nil && registry.Compatibility(ctx, subject)[0].Level == sr.CompatFull, level)
	var refusal *sr.ResponseError
	_, err := registry.CreateSchema(ctx, subject, wide)
	expect(errors.As(err, &refusal) && refusal.StatusCode == 409, err)
	expect(len(must(registry.DeleteSubject(ctx, subject, sr.SoftDelete))) == 1, subject)
	expect(must(registry.SchemaByID(ctx, created.ID)).Schema == narrow.Schema, created)
	must(registry.DeleteSubject(ctx, subject, sr.HardDelete))
	mode := registry.SetMode(ctx, sr.ModeImport, subject)[0]
	expect(mode.Err == nil && must(registry.CreateSchemaWithIDAndVersion(ctx, subject, wide, 500, 3)).ID == 500, mode)
}

func main() {
	confluent()
	franz()
}
