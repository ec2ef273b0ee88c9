package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Reads committed records in the group os.Args[4], prints os.Args[5] of them, and commits.
func read(bootstrap, topic string) error {
	left, err := strconv.Atoi(os.Args[5])
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(bootstrap),
		kgo.ConsumerGroup(os.Args[4]),
		kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	for left > 0 {
		fetched := client.PollRecords(ctx, left)
		if err := fetched.Err(); err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		for _, record := range fetched.Records() {
			fmt.Printf("%d %d %s\n", record.Partition, record.Offset, record.Key)
			left--
		}
	}
	return client.CommitUncommittedOffsets(ctx)
}
