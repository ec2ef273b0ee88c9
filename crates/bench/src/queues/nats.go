package main

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// jetStream is the address of a NATS server. Its stream keeps acknowledged jobs, as a topic does.
type jetStream string

func (j jetStream) open() (jetstream.JetStream, error) {
	connection, err := nats.Connect(string(j), nats.Timeout(time.Minute))
	if err != nil {
		return nil, err
	}
	return jetstream.New(connection, jetstream.WithDefaultTimeout(time.Minute),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { check(err) }))
}

func (j jetStream) fill(ctx context.Context, count int) error {
	client, err := j.open()
	if err != nil {
		return err
	}
	defer client.Conn().Close()
	if _, err := client.CreateStream(ctx, jetstream.StreamConfig{Name: queueName, Storage: jetstream.FileStorage}); err != nil {
		return err
	}
	random := newRandom()
	for range count {
		_, value := job(random)
		if _, err := client.PublishAsync(queueName, value, jetstream.WithStallWait(time.Minute)); err != nil {
			return err
		}
	}
	<-client.PublishAsyncComplete()
	return nil
}

type natsWorker struct {
	connection *nats.Conn
	consumer   jetstream.Consumer
	take       int
}

func (j jetStream) connect(ctx context.Context, group string, take int) (worker, error) {
	client, err := j.open()
	if err != nil {
		return nil, err
	}
	consumer, err := client.Consumer(ctx, queueName, group)
	if err != nil {
		consumer, err = client.CreateConsumer(ctx, queueName, jetstream.ConsumerConfig{Durable: group, MaxAckPending: -1})
	}
	return natsWorker{client.Conn(), consumer, take}, err
}

// The worker does not wait for a reply to its acknowledgements.
func (w natsWorker) work(context.Context) (count int, err error) {
	batch, err := w.consumer.Fetch(w.take, jetstream.FetchMaxWait(5*time.Second))
	if err != nil {
		return 0, err
	}
	for message := range batch.Messages() {
		if err := message.Ack(); err != nil {
			return count, err
		}
		count++
	}
	return count, batch.Error()
}

func (w natsWorker) close() { w.connection.Close() }
