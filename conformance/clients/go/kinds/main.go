// franz-go and sarama for conformance/tests/test_kinds.py: `check franz-go|sarama`. checks/kinds/clients.py describes the commands.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const pollTime = 100 * time.Millisecond

type record struct {
	topic      string
	partition  int32
	offset     int64
	time       time.Time
	key, value []byte
}

// A session has a method for each command. An empty transactional id means none.
type session interface {
	openProducer(servers, transactionalID string) error
	send(records []record) (offsets []int64, err error)
	begin() error
	end(isCommit bool) error
	openConsumer(servers, group, topic, transactionalID string) error
	poll() *record
	seek(milliseconds int64, partitions []int32) error
	commit() error
	leave() error
	closeProducer() error
}

// A reporter prints the lines of the session with this name.
type reporter string

func (name reporter) say(outcome, text string) {
	fmt.Println(name, outcome, strings.ReplaceAll(text, "\n", " "))
}

func (name reporter) report(err error) { name.say("error", err.Error()) }

func main() {
	create := map[string]func(reporter) session{
		"franz-go": func(name reporter) session { return &franzSession{reporter: name} },
		"sarama":   func(name reporter) session { return &saramaSession{reporter: name} },
	}[os.Args[1]]
	sessions := map[reporter]session{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		name := reporter(words[0])
		if sessions[name] == nil {
			sessions[name] = create(name)
		}
		go func(it session) {
			if result, err := serve(it, words[1], words[2:]); err != nil {
				name.say("failed", err.Error())
			} else {
				name.say("done", result)
			}
		}(sessions[name])
	}
}

func serve(it session, command string, words []string) (string, error) {
	switch command {
	case "producer":
		return "", it.openProducer(words[0], strings.Join(words[1:], ""))
	case "send":
		offsets, err := it.send(parse(words))
		return strings.Trim(fmt.Sprint(offsets), "[]"), err
	case "begin":
		return "", it.begin()
	case "end":
		return "", it.end(words[0] == "commit")
	case "consumer":
		return "", it.openConsumer(words[0], words[1], words[2], strings.Join(words[3:], ""))
	case "poll":
		return format(it.poll()), nil
	case "seek":
		var partitions []int32
		for _, word := range words[1:] {
			partitions = append(partitions, int32(number(word)))
		}
		return "", it.seek(number(words[0]), partitions)
	case "commit":
		return "", it.commit()
	case "leave":
		return "", it.leave()
	case "close":
		return "", it.closeProducer()
	}
	return "", fmt.Errorf("there is no command %s", command)
}

func parse(words []string) (records []record) {
	for it := range slices.Chunk(words, 5) {
		parsed := record{topic: it[0], partition: int32(number(it[1])), time: time.UnixMilli(number(it[2])), key: []byte(it[3])}
		if it[4] != "-" {
			parsed.value = []byte(it[4])
		}
		records = append(records, parsed)
	}
	return records
}

func format(it *record) string {
	if it == nil {
		return ""
	}
	value := string(it.value)
	if it.value == nil {
		value = "-"
	}
	return fmt.Sprintf("%d %d %d %s %s", it.partition, it.offset, it.time.UnixMilli(), it.key, value)
}

func number(word string) int64 {
	parsed, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return parsed
}
