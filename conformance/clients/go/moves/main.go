// A producer and a group that run until the input ends, as conformance/clients/java/moves/Clients.java.
// `check franz|sarama BOOTSTRAP TOPIC FIRST GROUP`
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	running, end := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		end()
	}()
	first, err := strconv.Atoi(os.Args[4])
	must(err)
	run := map[string]func(context.Context, []string, string, int, string){"franz": withFranz, "sarama": withSarama}
	run[os.Args[1]](running, strings.Split(os.Args[2], ","), os.Args[3], first, os.Args[5])
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func write(running context.Context, first int, send func(key, value string)) {
	for n := first; running.Err() == nil; n++ {
		send(fmt.Sprint("key-", n%40), strconv.Itoa(n))
		time.Sleep(25 * time.Millisecond)
	}
}

func report(value string, err error) {
	if err != nil {
		log.Print(err)
		fmt.Println("failed", value)
	} else {
		fmt.Println("ok", value)
	}
}

// franz-go never adopts a new topic id. Its documentation tells applications to purge the topic.
func withFranz(running context.Context, brokers []string, topic string, first int, group string) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordDeliveryTimeout(30*time.Second))
	must(err)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.AutoCommitInterval(500*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond))
	must(err)
	var reading sync.WaitGroup
	reading.Add(1)
	go func() {
		defer reading.Done()
		for running.Err() == nil {
			polling, end := context.WithTimeout(running, time.Second)
			fetches := consumer.PollFetches(polling)
			end()
			fetches.EachRecord(func(record *kgo.Record) { fmt.Println(group, string(record.Value)) })
			if errors.Is(fetches.Err(), kerr.UnknownTopicID) {
				consumer.PurgeTopicsFromClient(topic)
				consumer.AddConsumeTopics(topic)
			}
		}
		consumer.Close()
	}()
	var isReplaced atomic.Bool
	write(running, first, func(key, value string) {
		if isReplaced.Swap(false) {
			producer.PurgeTopicsFromClient(topic)
		}
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
		producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if errors.Is(err, kerr.UnknownTopicID) {
				isReplaced.Store(true)
			}
			report(value, err)
		})
	})
	flushing, end := context.WithTimeout(context.Background(), 30*time.Second)
	defer end()
	producer.Flush(flushing)
	producer.Close()
	reading.Wait()
}

type member string

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (group member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println(group, string(record.Value))
		session.MarkMessage(record, "")
	}
	return nil
}

func withSarama(running context.Context, brokers []string, topic string, first int, group string) {
	config := sarama.NewConfig()
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	// By default, Sarama gives up after 300 ms.
	config.Producer.Retry.Max, config.Producer.Return.Successes = 100, true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	consumer, err := sarama.NewConsumerGroup(brokers, group, config)
	must(err)
	go func() {
		for running.Err() == nil {
			if err := consumer.Consume(running, []string{topic}, member(group)); err != nil {
				log.Print(err)
				time.Sleep(100 * time.Millisecond)
			}
		}
	}()
	write(running, first, func(key, value string) {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)})
		report(value, err)
	})
	consumer.Close()
}
