// Checks kafka-go against a broker: Conn, Writer, Reader and Client as in tutorials.
//
// The runner builds this source with several releases and calls
// `kafkago-check BOOTSTRAP TOPIC CHECK`. A check verifies what it reads, and exits with code 1 and
// one line that describes the first difference. The group id is the topic name.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// The timeout of a whole check. It is longer while nodes are killed, because readers wait some
// seconds before they retry.
var patience = time.Duration(number("CONFORMANCE_SECONDS", 40)) * time.Second

type run struct {
	context   context.Context
	bootstrap string
	topic     string
}

func (r run) brokers() []string {
	return strings.Split(r.bootstrap, ",")
}

var checks = map[string]func(run) error{
	"conn":        checkConn,
	"conn-admin":  checkConnAdmin,
	"writer":      checkWriterAndReader,
	"compression": checkCompression,
	"client":      checkClient,
	"group":       checkGroupReader,
	"interval":    checkCommitInterval,
	"manual":      checkFetchAndCommit,
	"two":         checkTwoReaders,
	"secure":      checkSecure,
}

func main() {
	if len(os.Args) != 4 {
		fail(fmt.Errorf("usage: kafkago-check BOOTSTRAP TOPIC CHECK"))
	}
	check, known := checks[os.Args[3]]
	if !known {
		fail(fmt.Errorf("no check named %q", os.Args[3]))
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := check(run{ctx, os.Args[1], os.Args[2]}); err != nil {
		fail(err)
	}
}

// The replication factor for new topics, set by the runner.
func replicas() int {
	return number("CONFORMANCE_REPLICAS", 1)
}

func number(variable string, otherwise int) int {
	if parsed, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return parsed
	}
	return otherwise
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// Dialing the leader of a missing topic must create the topic. The first attempts may return that
// it is not ready.
func (r run) dialLeader() (*kafka.Conn, error) {
	for {
		conn, err := r.dialLeaderOf(0)
		if err == nil {
			return conn, nil
		}
		retriable, is := err.(kafka.Error)
		if !is || !(retriable.Temporary() || retriable == kafka.UnknownTopicOrPartition) || r.context.Err() != nil {
			return nil, fmt.Errorf("dial leader: %w", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// DialLeader only asks one node, so try the others if that node is down.
func (r run) dialLeaderOf(partition int) (conn *kafka.Conn, err error) {
	for _, broker := range r.brokers() {
		conn, err = kafka.DialLeader(r.context, "tcp", broker, r.topic, partition)
		if err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// All topics of the broker with their numbers of partitions.
func listTopics(conn *kafka.Conn) (map[string]int, error) {
	partitions, err := conn.ReadPartitions()
	if err != nil {
		return nil, fmt.Errorf("read partitions: %w", err)
	}
	topics := map[string]int{}
	for _, partition := range partitions {
		topics[partition.Topic]++
	}
	return topics, nil
}

func expectMessage(got kafka.Message, offset int64, key, value string) error {
	if got.Offset != offset || string(got.Key) != key || string(got.Value) != value {
		return fmt.Errorf("offset %d reads %q = %q, want %q = %q at %d", got.Offset, got.Key, got.Value, key, value, offset)
	}
	return nil
}
