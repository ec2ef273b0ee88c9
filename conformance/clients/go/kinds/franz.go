package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type franzSession struct {
	reporter
	producer, consumer *kgo.Client
	// franz-go commits offsets in a transaction only with one client that is both the producer and the consumer.
	both  *kgo.GroupTransactSession
	topic string
}

func franzOptions(servers, transactionalID string) []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(servers), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if transactionalID != "" {
		options = append(options, kgo.TransactionalID(transactionalID))
	}
	for _, setting := range strings.Fields(os.Getenv("PRODUCER_SETTINGS")) {
		name, value, _ := strings.Cut(setting, "=")
		duration, err := time.ParseDuration(value)
		if err != nil {
			panic(err)
		}
		options = append(options, map[string]kgo.Opt{
			"ProduceRequestTimeout":  kgo.ProduceRequestTimeout(duration),
			"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(duration),
			"MetadataMinAge":         kgo.MetadataMinAge(duration),
			"MetadataMaxAge":         kgo.MetadataMaxAge(duration),
		}[name])
	}
	return options
}

func (s *franzSession) openProducer(servers, transactionalID string) (err error) {
	if err = s.closeProducer(); err == nil {
		s.producer, err = kgo.NewClient(franzOptions(servers, transactionalID)...)
	}
	return err
}

func (s *franzSession) send(records []record) (offsets []int64, err error) {
	var sent []*kgo.Record
	for _, it := range records {
		sent = append(sent, &kgo.Record{Topic: it.topic, Partition: it.partition, Timestamp: it.time, Key: it.key, Value: it.value})
	}
	err = s.producer.ProduceSync(context.Background(), sent...).FirstErr()
	for _, it := range sent {
		offsets = append(offsets, it.Offset)
	}
	return offsets, err
}

func (s *franzSession) begin() error {
	if s.both != nil {
		return s.both.Begin()
	}
	return s.producer.BeginTransaction()
}

func (s *franzSession) end(isCommit bool) error {
	if s.both == nil {
		return s.producer.EndTransaction(context.Background(), kgo.TransactionEndTry(isCommit))
	}
	isCommitted, err := s.both.End(context.Background(), kgo.TransactionEndTry(isCommit))
	if err == nil && isCommitted != isCommit {
		return errors.New("the transaction was aborted")
	}
	return err
}

func (s *franzSession) openConsumer(servers, group, topic, transactionalID string) (err error) {
	s.topic = topic
	options := append(franzOptions(servers, transactionalID), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond))
	if transactionalID == "" {
		s.consumer, err = kgo.NewClient(options...)
		return err
	}
	if err = s.closeProducer(); err != nil {
		return err
	}
	if s.both, err = kgo.NewGroupTransactSession(options...); err == nil {
		s.producer, s.consumer = s.both.Client(), s.both.Client()
	}
	return err
}

func (s *franzSession) poll() (polled *record) {
	waiting, cancel := context.WithTimeout(context.Background(), pollTime)
	defer cancel()
	fetches := s.consumer.PollRecords(waiting, 1)
	fetches.EachError(func(topic string, _ int32, err error) {
		// The end of this poll comes as an error without a topic.
		if topic != "" || err != waiting.Err() {
			s.report(err)
		}
	})
	fetches.EachRecord(func(it *kgo.Record) {
		polled = &record{it.Topic, it.Partition, it.Offset, it.Timestamp, it.Key, it.Value}
	})
	return polled
}

func (s *franzSession) seek(milliseconds int64, partitions []int32) error {
	topic := kmsg.ListOffsetsRequestTopic{Topic: s.topic}
	for _, partition := range partitions {
		wanted := kmsg.NewListOffsetsRequestTopicPartition()
		wanted.Partition, wanted.Timestamp = partition, milliseconds
		topic.Partitions = append(topic.Partitions, wanted)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel, request.Topics = 1, []kmsg.ListOffsetsRequestTopic{topic}
	response, err := request.RequestWith(context.Background(), s.consumer)
	if err != nil {
		return err
	}
	offsets := map[int32]kgo.EpochOffset{}
	for _, found := range response.Topics[0].Partitions {
		err = errors.Join(err, kerr.ErrorForCode(found.ErrorCode))
		offsets[found.Partition] = kgo.EpochOffset{Epoch: found.LeaderEpoch, Offset: found.Offset}
	}
	s.consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{s.topic: offsets})
	return err
}

func (s *franzSession) commit() error {
	return s.consumer.CommitUncommittedOffsets(context.Background())
}

func (s *franzSession) leave() error {
	defer s.consumer.Close()
	if s.both != nil {
		s.both, s.producer = nil, nil
	}
	return s.consumer.LeaveGroupContext(context.Background())
}

func (s *franzSession) closeProducer() error {
	if s.producer != nil {
		s.producer.Close()
		s.producer = nil
	}
	return nil
}
