package main

import (
	"context"
	"errors"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbit is the address of a RabbitMQ node. Its quorum queue forgets acknowledged jobs.
type rabbit string

func (r rabbit) open() (*amqp.Connection, *amqp.Channel, error) {
	connection, err := amqp.Dial("amqp://" + string(r))
	if err != nil {
		return nil, nil, err
	}
	channel, err := connection.Channel()
	return connection, channel, err
}

// fill adds the jobs that the queue lacks.
func (r rabbit) fill(ctx context.Context, count int) error {
	connection, channel, err := r.open()
	if err != nil {
		return err
	}
	defer connection.Close()
	queue, err := channel.QueueDeclare(queueName, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	if err = errors.Join(err, channel.Confirm(false)); err != nil {
		return err
	}
	random := newRandom()
	for left := count - queue.Messages; left > 0; left-- {
		_, value := job(random)
		sent, err := channel.PublishWithDeferredConfirmWithContext(ctx, "", queueName, false, false, amqp.Publishing{Body: value})
		if err != nil {
			return err
		}
		if left%1000 == 1 && !sent.Wait() {
			return errors.New("RabbitMQ has refused a job")
		}
	}
	return nil
}

type rabbitWorker struct {
	connection *amqp.Connection
	deliveries <-chan amqp.Delivery
	take       int
}

func (r rabbit) connect(_ context.Context, _ string, take int) (worker, error) {
	connection, channel, err := r.open()
	if err == nil {
		err = channel.Qos(take, 0, false)
	}
	if err != nil {
		return nil, err
	}
	deliveries, err := channel.Consume(queueName, "", false, false, false, false, nil)
	return rabbitWorker{connection, deliveries, take}, err
}

// One acknowledgement covers all jobs that the worker has.
func (w rabbitWorker) work(ctx context.Context) (int, error) {
	var last amqp.Delivery
	for range w.take {
		select {
		case last = <-w.deliveries:
		case <-ctx.Done():
			return 0, nil
		}
	}
	return w.take, last.Ack(true)
}

func (w rabbitWorker) close() { w.connection.Close() }
