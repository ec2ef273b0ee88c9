// A producer with sarama's defaults, and thus with acks=1, that runs until its input ends.
// `check BOOTSTRAP TOPIC` prints "ok NUMBER MILLISECONDS" or "failed NUMBER MILLISECONDS" for each record.
package main

import (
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
)

const senders = 8

func main() {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(strings.Split(os.Args[1], ","), config)
	if err != nil {
		log.Fatal(err)
	}
	var next atomic.Int64
	var hasEnded atomic.Bool
	var sending sync.WaitGroup
	for range senders {
		sending.Go(func() {
			for !hasEnded.Load() {
				send(producer, strconv.FormatInt(next.Add(1), 10))
				time.Sleep(15 * time.Millisecond)
			}
		})
	}
	io.Copy(io.Discard, os.Stdin)
	hasEnded.Store(true)
	sending.Wait()
}

func send(producer sarama.SyncProducer, number string) {
	begun, outcome := time.Now(), "ok"
	message := &sarama.ProducerMessage{Topic: os.Args[2], Value: sarama.StringEncoder(number)}
	if _, _, err := producer.SendMessage(message); err != nil {
		log.Print(err)
		outcome = "failed"
	}
	fmt.Println(outcome, number, time.Since(begun).Milliseconds())
}
