package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each starts its workers and returns.
var loads = map[string]func(*run){
	"events":       (*run).events,
	"requests":     (*run).requests,
	"bulk":         func(r *run) { r.bulk([][]byte{value}) },
	"small":        func(r *run) { r.bulk([][]byte{value[:100]}) },
	"lz4":          func(r *run) { r.bulk(orders(), kgo.ProducerBatchCompression(kgo.Lz4Compression())) },
	"replay":       (*run).replay,
	"transactions": (*run).transactions,
	"commits":      (*run).commits,
	"queue":        (*run).queue,
}

var value = func() []byte {
	value := make([]byte, 1000)
	rand.Read(value)
	return value
}()

// orders returns values of 1,000 bytes that compress like JSON.
func orders() [][]byte {
	values := make([][]byte, 1000)
	for index := range values {
		var text []byte
		for len(text) < len(value) {
			text = fmt.Appendf(text, `{"article":"%s","count":%d,"state":"packed","warehouse":"north"},`, rand.Text()[:12], len(text)%7)
		}
		values[index] = text[:len(value)]
	}
	return values
}

func (r *run) record(number int) *kgo.Record {
	return &kgo.Record{Partition: int32(number % r.partitions), Value: value}
}

func (r *run) fill(records int) {
	producer := r.client(kgo.ProducerBatchMaxBytes(16384))
	defer producer.Close()
	for number := range records {
		producer.Produce(r.ctx, r.record(number), func(_ *kgo.Record, err error) { check(err) })
	}
	check(producer.Flush(r.ctx))
}

func start(workers int, work func(index int)) {
	for index := range workers {
		go work(index)
	}
}

// Eight producers send 2,000 records a second without lingering, and two consumers read all. The latency lasts from
// the time at which a record is due until it is read.
func (r *run) events() {
	start(2, func(index int) {
		for consumer := r.client(kgo.ConsumeTopics(r.name)); ; {
			for record := range consumer.PollFetches(r.ctx).RecordsAll() {
				// Both consumers give latencies, and one counts.
				if len(record.Key) == 8 {
					r.done(time.Unix(0, int64(binary.BigEndian.Uint64(record.Key))), index)
				}
			}
		}
	})
	start(8, func(index int) {
		producer, due := r.client(kgo.ProducerLinger(0)), time.Now().Add(time.Duration(index)*500*time.Microsecond)
		for number := index; ; number, due = number+1, due.Add(4*time.Millisecond) {
			time.Sleep(time.Until(due))
			record := r.record(number)
			record.Key = binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano()))
			producer.Produce(r.ctx, record, func(_ *kgo.Record, err error) { check(err) })
		}
	})
}

// Thirty-two producers send one record, and wait for the response.
func (r *run) requests() {
	start(32, func(index int) {
		for producer, number := r.client(kgo.ProducerLinger(0)), index; ; number++ {
			begun := time.Now()
			check(producer.ProduceSync(r.ctx, r.record(number)).FirstErr())
			r.done(begun, 1)
		}
	})
}

// Two producers send large batches as fast as they can.
func (r *run) bulk(values [][]byte, options ...kgo.Opt) {
	acknowledged := func(record *kgo.Record, err error) {
		check(err)
		r.done(record.Timestamp, 1)
	}
	start(2, func(int) {
		for producer, number := r.client(options...), 0; ; number++ {
			record := r.record(number / 200)
			record.Value = values[number%len(values)]
			producer.Produce(r.ctx, record, acknowledged)
		}
	})
}

// One consumer reads 100 MB from the page cache, again and again.
func (r *run) replay() {
	const records = 100_000
	r.fill(records)
	start(1, func(int) {
		for {
			consumer := r.client(kgo.ConsumeTopics(r.name), kgo.FetchMaxWait(10*time.Millisecond))
			for read := 0; read < records; {
				begun := time.Now()
				count := consumer.PollFetches(r.ctx).NumRecords()
				r.done(begun, count)
				read += count
			}
			consumer.Close()
		}
	})
}

// Sixteen producers commit transactions of three records on three partitions.
func (r *run) transactions() {
	start(16, func(index int) {
		for producer := r.client(kgo.TransactionalID(r.name+"-"+strconv.Itoa(index)), kgo.ProducerLinger(0)); ; {
			begun := time.Now()
			check(producer.BeginTransaction())
			check(producer.ProduceSync(r.ctx, r.record(index), r.record(index+1), r.record(index+2)).FirstErr())
			check(producer.EndTransaction(r.ctx, kgo.TryCommit))
			r.done(begun, 1)
		}
	})
}

// Sixteen groups commit an offset, and wait for the response.
func (r *run) commits() {
	start(16, func(index int) {
		for admin, offset := kadm.NewClient(r.client()), int64(0); ; offset++ {
			begun, offsets := time.Now(), kadm.Offsets{}
			offsets.AddOffset(r.name, 0, offset, -1)
			// The first commits fail while the coordinator loads.
			if admin.CommitAllOffsets(r.ctx, r.name+"-"+strconv.Itoa(index), offsets) == nil {
				r.done(begun, 1)
			}
		}
	})
}

// Forty-eight share consumers take one job at a time. The next poll accepts it.
func (r *run) queue() {
	r.startAtFirstRecord()
	r.fill(1_000_000)
	start(48, func(int) {
		for worker := r.client(kgo.ShareGroup(r.name), kgo.ConsumeTopics(r.name), kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict()); ; {
			begun := time.Now()
			r.done(begun, worker.PollFetches(r.ctx).NumRecords())
		}
	})
	// Kafka assigns the partitions of a share group only after several heartbeats.
	time.Sleep(9 * time.Second)
}

// startAtFirstRecord lets the share group of the run read the records that its topic already has.
func (r *run) startAtFirstRecord() {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: r.name,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	check(kerr.ErrorForCode(must(request.RequestWith(r.ctx, r.client())).Resources[0].ErrorCode))
}
