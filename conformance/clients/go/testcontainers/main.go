// Testcontainers' modules for Kafka and Redpanda with another image: testcontainers IMAGE kafka|redpanda.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const records = 10

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 80*time.Second)
	defer cancel()
	if os.Args[2] == "redpanda" {
		if err := runRedpanda(ctx, os.Args[1]); err != nil {
			log.Fatal(err)
		}
		return
	}
	container, err := kafka.Run(ctx, os.Args[1], kafka.WithClusterID("test-cluster"))
	if container != nil {
		defer container.Terminate(context.Background())
	}
	if err == nil {
		err = use(ctx, container)
	}
	if err != nil {
		log.Print(err)
		if container != nil {
			if logs, err := container.Logs(context.Background()); err == nil {
				io.Copy(os.Stderr, logs)
			}
			container.Terminate(context.Background())
		}
		os.Exit(1)
	}
}

// Creates a topic, and sends and reads records through the mapped port.
func use(ctx context.Context, container *kafka.KafkaContainer) error {
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("readers"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, "orders"); err != nil {
		return err
	}
	for number := range records {
		record := &kgo.Record{Topic: "orders", Value: fmt.Appendf(nil, "value %d", number)}
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return err
		}
	}
	for number := 0; number < records; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			if string(record.Value) != fmt.Sprintf("value %d", number) {
				return fmt.Errorf("read %s", record.Value)
			}
			number++
		}
	}
	return nil
}
