package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"

	"github.com/IBM/sarama"
)

// Prints records until `left` is 0.
type printer struct {
	lock sync.Mutex
	left int
	end  context.CancelFunc
}

func (p *printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (p *printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p *printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		p.lock.Lock()
		fmt.Printf("%d %d %s\n", message.Partition, message.Offset, message.Key)
		session.MarkMessage(message, "")
		if p.left--; p.left == 0 {
			p.end()
		}
		p.lock.Unlock()
	}
	return nil
}

// Reads CONFORMANCE_COUNT committed records in the group CONFORMANCE_GROUP, and prints them.
func printRecords(r run) error {
	count, err := strconv.Atoi(os.Getenv("CONFORMANCE_COUNT"))
	if err != nil {
		return err
	}
	config, err := r.config()
	if err != nil {
		return err
	}
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	group, err := sarama.NewConsumerGroup(r.brokers, os.Getenv("CONFORMANCE_GROUP"), config)
	if err != nil {
		return err
	}
	ctx, end := context.WithTimeout(context.Background(), 3*patience)
	defer end()
	handler := &printer{left: count, end: end}
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{r.topic}, handler); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return group.Close()
}
