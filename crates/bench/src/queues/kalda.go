package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kalda is the address of a broker that has the topic and the groups.
type kalda string

func (k kalda) fill(ctx context.Context, count int) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(string(k)), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	random := newRandom()
	for range count {
		key, value := job(random)
		client.Produce(ctx, &kgo.Record{Topic: queueName, Key: key, Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	return client.Flush(ctx)
}

type kaldaWorker struct{ client *kgo.Client }

func (k kalda) member(group string, take int) (*kgo.Client, error) {
	return kgo.NewClient(kgo.SeedBrokers(string(k)), kgo.ShareGroup(group), kgo.ConsumeTopics(queueName),
		kgo.ShareMaxRecords(int32(take)), kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); !errors.Is(err, context.Canceled) {
				check(err)
			}
		}))
}

func (k kalda) connect(_ context.Context, group string, take int) (worker, error) {
	client, err := k.member(group, take)
	return kaldaWorker{client}, err
}

// The next poll accepts the records.
func (w kaldaWorker) work(ctx context.Context) (int, error) {
	fetched := w.client.PollFetches(ctx)
	return fetched.NumRecords(), fetched.Err()
}

func (w kaldaWorker) close() { w.client.Close() }

// release takes so many jobs. It releases every second one, and accepts the others.
func (k kalda) release(ctx context.Context, group string, count int) error {
	client, err := k.member(group, 1000)
	if err != nil {
		return err
	}
	defer client.Close()
	for count > 0 {
		fetched := client.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return err
		}
		for record := range fetched.RecordsAll() {
			record.Ack([]kgo.AckStatus{kgo.AckRelease, kgo.AckAccept}[record.Offset%2])
			count--
		}
	}
	return client.FlushAcks(ctx)
}
