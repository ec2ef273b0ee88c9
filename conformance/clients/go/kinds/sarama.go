package main

import (
	"context"
	"errors"
	"time"

	"github.com/IBM/sarama"
)

type saramaSession struct {
	reporter
	producer     sarama.SyncProducer
	sendsOffsets bool

	client           sarama.Client
	group            sarama.ConsumerGroup
	groupName, topic string
	// Closed when the last error of the group is printed.
	reported chan struct{}
	// Ends the loop of Consume, and waits for that.
	stop     func()
	messages chan delivery
	// The generation of the last record that poll has returned, and the positions behind all of them.
	generation sarama.ConsumerGroupSession
	positions  map[int32]int64
}

type delivery struct {
	generation sarama.ConsumerGroupSession
	message    *sarama.ConsumerMessage
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	// By default, sarama gives up after less than a second, and a member is gone after ten.
	config.Metadata.Retry.Max, config.Producer.Retry.Max, config.Producer.Transaction.Retry.Max = 240, 600, 600
	config.Consumer.Group.Session.Timeout = 45 * time.Second
	return config
}

func (s *saramaSession) openProducer(servers, transactionalID string) (err error) {
	config := saramaConfig()
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	config.Producer.Return.Successes, config.Producer.Partitioner = true, sarama.NewManualPartitioner
	// Without it, the first record of a call goes in a batch of its own.
	config.Producer.Flush.Frequency = 5 * time.Millisecond
	config.Producer.Transaction.ID = transactionalID
	if err = s.closeProducer(); err == nil {
		s.producer, err = sarama.NewSyncProducer([]string{servers}, config)
	}
	return err
}

func (s *saramaSession) send(records []record) (offsets []int64, err error) {
	var sent []*sarama.ProducerMessage
	for _, it := range records {
		message := &sarama.ProducerMessage{Topic: it.topic, Partition: it.partition, Timestamp: it.time, Key: sarama.ByteEncoder(it.key)}
		if it.value != nil {
			message.Value = sarama.ByteEncoder(it.value)
		}
		sent = append(sent, message)
	}
	err = s.producer.SendMessages(sent)
	// The text of the list has only its length.
	if failures, isList := err.(sarama.ProducerErrors); isList {
		err = failures[0]
	}
	for _, it := range sent {
		offsets = append(offsets, it.Offset)
	}
	return offsets, err
}

func (s *saramaSession) begin() error { return s.producer.BeginTxn() }

func (s *saramaSession) end(isCommit bool) error {
	if s.sendsOffsets {
		offsets := map[string][]*sarama.PartitionOffsetMetadata{}
		for partition, offset := range s.positions {
			offsets[s.topic] = append(offsets[s.topic], &sarama.PartitionOffsetMetadata{Partition: partition, Offset: offset, LeaderEpoch: -1})
		}
		member := sarama.NewConsumerGroupMetadataFromSession(s.generation, s.groupName, nil)
		if err := s.producer.AddOffsetsToTxnWithGroupMetadata(offsets, member); err != nil {
			return err
		}
	}
	if isCommit {
		return s.producer.CommitTxn()
	}
	return s.producer.AbortTxn()
}

func (s *saramaSession) openConsumer(servers, group, topic, transactionalID string) (err error) {
	if transactionalID != "" {
		if err = s.openProducer(servers, transactionalID); err != nil {
			return err
		}
		s.sendsOffsets = true
	}
	config := saramaConfig()
	config.Consumer.Return.Errors, config.Consumer.IsolationLevel = true, sarama.ReadCommitted
	config.Consumer.Offsets.Initial, config.Consumer.Offsets.AutoCommit.Enable = sarama.OffsetOldest, false
	// sarama would start again at the oldest offset without a word.
	config.Consumer.Group.ResetInvalidOffsets = false
	// All requests share one connection, and wait behind a fetch.
	config.Consumer.MaxWaitTime = pollTime
	if s.client, err = sarama.NewClient([]string{servers}, config); err != nil {
		return err
	}
	if s.group, err = sarama.NewConsumerGroupFromClient(group, s.client); err != nil {
		return err
	}
	s.groupName, s.topic, s.messages, s.reported = group, topic, make(chan delivery), make(chan struct{})
	go func() {
		defer close(s.reported)
		for err := range s.group.Errors() {
			s.report(err)
		}
	}()
	s.consume(nil)
	return nil
}

// consume runs the loop of sarama's documentation. Its first generation begins at these offsets.
func (s *saramaSession) consume(offsets map[int32]int64) {
	running, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	s.stop = func() {
		cancel()
		<-ended
	}
	s.positions = map[int32]int64{}
	go func() {
		defer close(ended)
		member := &handler{s.topic, offsets, s.messages}
		for running.Err() == nil {
			if err := s.group.Consume(running, []string{s.topic}, member); err != nil {
				s.report(err)
				time.Sleep(pollTime)
			}
		}
	}()
}

func (s *saramaSession) poll() *record {
	select {
	case delivered := <-s.messages:
		it := delivered.message
		s.generation, s.positions[it.Partition] = delivered.generation, it.Offset+1
		s.generation.MarkMessage(it, "")
		return &record{it.Topic, it.Partition, it.Offset, it.Timestamp, it.Key, it.Value}
	case <-time.After(pollTime):
		return nil
	}
}

// A member of sarama can move only between two generations.
func (s *saramaSession) seek(milliseconds int64, partitions []int32) (err error) {
	s.stop()
	offsets := map[int32]int64{}
	for _, partition := range partitions {
		if offsets[partition], err = s.client.GetOffset(s.topic, partition, milliseconds); err != nil {
			return err
		}
	}
	s.consume(offsets)
	return nil
}

// The errors of a commit come through Errors(). After a restart of the broker, the first one can fail on the old connection
// (flushToBrokerFor in https://github.com/IBM/sarama/blob/v1.61.1/offset_manager.go). After a success, the second sends nothing.
func (s *saramaSession) commit() error {
	s.generation.Commit()
	s.generation.Commit()
	return nil
}

func (s *saramaSession) leave() error {
	s.stop()
	err := s.group.Close()
	<-s.reported
	return errors.Join(err, s.client.Close())
}

func (s *saramaSession) closeProducer() (err error) {
	if s.producer != nil {
		err = s.producer.Close()
	}
	s.producer, s.sendsOffsets = nil, false
	return err
}

type handler struct {
	topic    string
	offsets  map[int32]int64
	messages chan<- delivery
}

func (h *handler) Setup(generation sarama.ConsumerGroupSession) error {
	for partition, offset := range h.offsets {
		// One moves only backwards, and the other only forwards.
		generation.ResetOffset(h.topic, partition, offset, "")
		generation.MarkOffset(h.topic, partition, offset, "")
	}
	h.offsets = nil
	return nil
}

func (*handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *handler) ConsumeClaim(generation sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		select {
		case h.messages <- delivery{generation, message}:
		case <-generation.Context().Done():
			return nil
		}
	}
	return nil
}
