package main

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// jetStream is a NATS server. Its stream keeps acknowledged jobs, as a topic does.
type jetStream struct {
	address string
	// Whether a worker waits for the reply to an acknowledgement.
	syncs bool
}

func (j jetStream) open() (jetstream.JetStream, error) {
	connection, err := nats.Connect(j.address, nats.Timeout(time.Minute))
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
	syncs      bool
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
	return natsWorker{client.Conn(), consumer, take, j.syncs}, err
}

func (w natsWorker) work(ctx context.Context) (count int, err error) {
	batch, err := w.consumer.Fetch(w.take, jetstream.FetchMaxWait(5*time.Second))
	if err != nil {
		return 0, err
	}
	for message := range batch.Messages() {
		count++
		// The reply to the last one follows those before it. DoubleAck is this API's name for AckSync.
		if w.syncs && count == w.take {
			err = message.DoubleAck(ctx)
		} else {
			err = message.Ack()
		}
		if err != nil {
			return count, err
		}
	}
	return count, batch.Error()
}

func (w natsWorker) close() { w.connection.Close() }
