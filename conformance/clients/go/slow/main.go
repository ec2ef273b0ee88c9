// A consumer whose handler is slow once, and that commits the offset of each record.
//
// Arguments: franz-go or kafka-go, the brokers, the topic, the group, and the seconds for offset 5.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	brokers, topic, group := strings.Split(os.Args[2], ","), os.Args[3], os.Args[4]
	seconds, err := strconv.Atoi(os.Args[5])
	if err != nil {
		log.Fatal(err)
	}
	handle := func(offset int64, commit func() error) {
		fmt.Println(offset)
		if offset == 5 {
			time.Sleep(time.Duration(seconds) * time.Second)
			seconds = 0
		}
		if err := commit(); err != nil {
			log.Print(err)
		}
	}
	ctx := context.Background()
	if os.Args[1] == "kafka-go" {
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, GroupID: group, MaxWait: 200 * time.Millisecond})
		for {
			message, err := reader.FetchMessage(ctx)
			if err != nil {
				log.Fatal(err)
			}
			handle(message.Offset, func() error { return reader.CommitMessages(ctx, message) })
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
	if err != nil {
		log.Fatal(err)
	}
	for {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			handle(record.Offset, func() error { return client.CommitRecords(ctx, record) })
		})
	}
}
