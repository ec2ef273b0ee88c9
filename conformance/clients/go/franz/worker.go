package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// worker does what the workers of the manual do in checks/queues.py, until it is killed.
func worker(bootstrap, topic string) error {
	client, err := member(bootstrap, topic)
	if err != nil {
		return err
	}
	journal, err := os.Create(os.Getenv("JOURNAL"))
	for err == nil {
		fetched := client.PollFetches(context.Background())
		for record := range fetched.RecordsAll() {
			job, _, _ := strings.Cut(string(record.Value), " ")
			fmt.Fprintln(journal, job, time.Now().UnixMilli())
			if strings.HasPrefix(job, "slow") {
				time.Sleep(500 * time.Millisecond)
			}
			switch {
			case job == "invalid":
				record.Ack(kgo.AckReject)
			case job == "never" || job == "third" && record.DeliveryCount() < 3:
				record.Ack(kgo.AckRelease)
			default:
				record.Ack(kgo.AckAccept)
			}
		}
		if err = fetched.Err(); err == nil {
			err = client.FlushAcks(context.Background())
		}
	}
	return err
}
