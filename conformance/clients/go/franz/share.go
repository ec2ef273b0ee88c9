package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	partitions = 3
	shared     = 600
)

// share runs the share consumer: `check BOOTSTRAP TOPIC share`. The group id is the topic name.
func share(bootstrap, topic string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	admin, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := prepare(ctx, admin, topic); err != nil {
		return err
	}
	if err := byTwo(ctx, admin, bootstrap, topic); err != nil {
		return fmt.Errorf("two members: %w", err)
	}
	if err := oneByOne(ctx, admin, bootstrap, topic); err != nil {
		return fmt.Errorf("every kind of acknowledgement: %w", err)
	}
	return nil
}

// prepare creates the topic, and lets the group start at its first record.
func prepare(ctx context.Context, admin *kgo.Client, topic string) error {
	replicas, err := strconv.Atoi(os.Getenv("CONFORMANCE_REPLICAS"))
	if err != nil {
		replicas = 1
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	wanted := kmsg.NewCreateTopicsRequestTopic()
	wanted.Topic, wanted.NumPartitions, wanted.ReplicationFactor = topic, partitions, int16(replicas)
	create.Topics = append(create.Topics, wanted)
	created, err := create.RequestWith(ctx, admin)
	if err == nil {
		err = kerr.ErrorForCode(created.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create the topic: %w", err)
	}
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	group := kmsg.NewIncrementalAlterConfigsRequestResource()
	group.ResourceType, group.ResourceName = kmsg.ConfigResourceTypeGroupConfig, topic
	start := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	start.Name, start.Value = "share.auto.offset.reset", kmsg.StringPtr("earliest")
	group.Configs = append(group.Configs, start)
	alter.Resources = append(alter.Resources, group)
	altered, err := alter.RequestWith(ctx, admin)
	if err == nil {
		err = kerr.ErrorForCode(altered.Resources[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("set share.auto.offset.reset: %w", err)
	}
	return nil
}

func produce(ctx context.Context, client *kgo.Client, topic, prefix string, count int) error {
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: []byte(prefix + strconv.Itoa(i))}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func member(bootstrap, topic string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(more, kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ShareGroup(topic), kgo.ConsumeTopics(topic))...)
}

// byTwo lets two members read. Together they get every record once.
func byTwo(ctx context.Context, admin *kgo.Client, bootstrap, topic string) error {
	if err := produce(ctx, admin, topic, "v", shared); err != nil {
		return err
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	var lock sync.Mutex
	seen, problems := map[string]int{}, make(chan error, 2)
	read := func() error {
		client, err := member(bootstrap, topic, kgo.ShareMaxRecords(20))
		if err != nil {
			return err
		}
		defer client.Close()
		for reading.Err() == nil {
			fetched := client.PollFetches(reading)
			if err := fetched.Err(); err != nil && !errors.Is(err, context.Canceled) {
				return err
			}
			lock.Lock()
			fetched.EachRecord(func(record *kgo.Record) { seen[string(record.Value)]++ })
			if len(seen) == shared {
				stop()
			}
			lock.Unlock()
			client.MarkAcks(kgo.AckAccept)
		}
		return client.FlushAcks(ctx)
	}
	for range 2 {
		go func() { problems <- read() }()
	}
	if err := errors.Join(<-problems, <-problems); err != nil {
		return err
	}
	for value, count := range seen {
		if count != 1 {
			return fmt.Errorf("%s was delivered %d times", value, count)
		}
	}
	return nil
}

// oneByOne releases, rejects, renews and accepts records.
func oneByOne(ctx context.Context, admin *kgo.Client, bootstrap, topic string) error {
	if err := produce(ctx, admin, topic, "w", 4); err != nil {
		return err
	}
	var refused error
	results := func(_ *kgo.Client, results kgo.ShareAckResults) { refused = errors.Join(refused, results.Error()) }
	client, err := member(bootstrap, topic, kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(), kgo.ShareAckCallback(results))
	if err != nil {
		return err
	}
	defer client.Close()
	deliveries := map[string]int32{}
	for total := 0; total < 6; {
		fetched := client.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return fmt.Errorf("%w after the deliveries %v", err, deliveries)
		}
		for _, record := range fetched.Records() {
			total++
			value := string(record.Value)
			deliveries[value]++
			if record.DeliveryCount() != deliveries[value] {
				return fmt.Errorf("delivery %d of %s has the count %d", deliveries[value], value, record.DeliveryCount())
			}
			switch {
			case value == "w0" && deliveries[value] < 3:
				record.Ack(kgo.AckRelease)
			case value == "w1":
				record.Ack(kgo.AckReject)
			case value == "w2":
				record.Ack(kgo.AckRenew)
				if err := client.FlushAcks(ctx); err != nil {
					return err
				}
				record.Ack(kgo.AckAccept)
			default:
				record.Ack(kgo.AckAccept)
			}
		}
		if err := client.FlushAcks(ctx); err != nil {
			return err
		}
	}
	if refused != nil {
		return refused
	}
	if found := fmt.Sprint(deliveries); found != "map[w0:3 w1:1 w2:1 w3:1]" {
		return fmt.Errorf("deliveries: %s", found)
	}
	quiet, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if more := client.PollFetches(quiet).Records(); len(more) > 0 {
		return fmt.Errorf("%s came again", more[0].Value)
	}
	return nil
}
