// Checks Sarama against a broker: producers, standalone consumers and groups as in tutorials.
//
// The runner builds this source with several releases and calls
// `sarama-check BOOTSTRAP TOPIC CHECK VERSION`. VERSION is `default`, `max` or a Kafka version for
// `config.Version`. A check verifies what it reads, and exits with code 1 and one line that
// describes the first difference. The group id is the topic name.
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

// The timeout of a single wait for the broker.
const patience = 20 * time.Second

// The version for preparing topics, independent of the tested version.
const preparationVersion = "2.4.0"

type run struct {
	brokers []string
	topic   string
	version string
}

var checks = map[string]func(run) error{
	"sync":        checkSyncProducer,
	"async":       checkAsyncProducer,
	"partitions":  checkAllPartitions,
	"compression": checkCompression,
	"idempotent":  checkIdempotentProducer,
	"admin":       checkAdmin,
	"group":       checkGroup,
	"manual":      checkManualCommit,
	"two":         checkTwoMembers,
	"offsets":     checkOffsetManager,
	"print":       printRecords,
}

func main() {
	if len(os.Args) != 5 {
		fail(fmt.Errorf("usage: sarama-check BOOTSTRAP TOPIC CHECK VERSION"))
	}
	check, known := checks[os.Args[3]]
	if !known {
		fail(fmt.Errorf("no check named %q", os.Args[3]))
	}
	if err := check(run{strings.Split(os.Args[1], ","), os.Args[2], os.Args[4]}); err != nil {
		fail(err)
	}
}

// The replication factor for new topics, set by the runner.
func replicas() int16 {
	if number, err := strconv.Atoi(os.Getenv("CONFORMANCE_REPLICAS")); err == nil {
		return int16(number)
	}
	return 1
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

func (r run) config() (*sarama.Config, error) {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Errors = true
	config.Producer.Return.Successes = true
	switch r.version {
	case "default":
	case "max":
		config.Version = sarama.MaxVersion
	default:
		version, err := sarama.ParseKafkaVersion(r.version)
		if err != nil {
			return nil, err
		}
		config.Version = version
	}
	withHeaders = config.Version.IsAtLeast(sarama.V0_11_0_0)
	return config, logIn(config)
}

// Creates a topic with several partitions, with a version that all tested brokers support.
func (r run) createTopic(partitions int32) error {
	preparation := r
	preparation.version = preparationVersion
	config, err := preparation.config()
	if err != nil {
		return err
	}
	admin, err := sarama.NewClusterAdmin(r.brokers, config)
	if err != nil {
		return fmt.Errorf("cluster admin: %w", err)
	}
	defer admin.Close()
	detail := &sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: replicas()}
	if err := admin.CreateTopic(r.topic, detail, false); err != nil {
		return fmt.Errorf("create topic: %w", err)
	}
	return nil
}

// Retries until `attempt` succeeds or the timeout is over: brokers apply changes at different
// times.
func eventually(attempt func() error) error {
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		err := attempt()
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// A new topic may not have its leaders yet, and then the next batch may overtake a retried one.
// Requesting metadata also creates a missing topic.
func (r run) awaitLeaders(partitions int32) error {
	config, err := r.config()
	if err != nil {
		return err
	}
	client, err := sarama.NewClient(r.brokers, config)
	if err != nil {
		return fmt.Errorf("client: %w", err)
	}
	defer client.Close()
	return eventually(func() error {
		for partition := int32(0); partition < partitions; partition++ {
			if _, err := client.GetOffset(r.topic, partition, sarama.OffsetNewest); err != nil {
				return fmt.Errorf("offset of partition %d: %w", partition, err)
			}
		}
		return nil
	})
}

// The tutorial's message: a header, a key, a value and the current time.
// Whether the configured version has headers.
var withHeaders = true

func message(topic string, n int) *sarama.ProducerMessage {
	message := &sarama.ProducerMessage{
		Topic:     topic,
		Headers:   []sarama.RecordHeader{{Key: []byte("k1"), Value: []byte(fmt.Sprintf("v%d", n))}},
		Key:       sarama.StringEncoder("myKey"),
		Value:     sarama.ByteEncoder(fmt.Sprintf("this is a test msg %d", n)),
		Timestamp: time.UnixMilli(1_700_000_000_000 + int64(n)),
	}
	if !withHeaders {
		message.Headers = nil
	}
	return message
}
