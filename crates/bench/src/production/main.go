// Puts one load on a cluster of three nodes, over TLS:
//
//	loads LOAD ADDRESS CA PARTITIONS WARM_UPS SECONDS PID...
//
// The load runs until the processes PID are warm, for at most WARM_UPS windows.
// Then the program prints a line for each of three windows of SECONDS: the operations per second, the
// median and the p99 of their latency in ms, and their CPU time in µs, in all threads and in the busiest one.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	windows    = 3
	warmUpTime = 4 * time.Second
	// The brokers are warm when an operation needs at least this part of the CPU time that it needed in the window
	// before, and Java's compilers use no more than this part of a core.
	warmRatio     = 0.97
	warmCompiling = 0.06
)

// A run is one load on its own topic.
type run struct {
	ctx        context.Context
	name       string
	partitions int
	options    []kgo.Opt
	brokers    []string

	lock      sync.Mutex
	latencies []time.Duration
	count     int
}

type window struct {
	rate, p50, p99, cpu, busiest, compiling float64
}

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[3])))
	name := os.Args[1] + "-" + strconv.Itoa(os.Getpid())
	r := &run{ctx: context.Background(), name: name, partitions: must(strconv.Atoi(os.Args[4])), brokers: os.Args[7:]}
	r.options = []kgo.Opt{
		kgo.SeedBrokers(os.Args[2]), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.UnknownTopicRetries(-1),
		kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	admin := kadm.NewClient(r.client())
	must(admin.CreateTopic(r.ctx, int32(r.partitions), 3, nil, name))
	r.fill(r.partitions)
	loads[os.Args[1]](r)

	last := r.measure(warmUpTime)
	for range must(strconv.Atoi(os.Args[5])) {
		next := r.measure(warmUpTime)
		if last.rate > 0 && next.cpu >= warmRatio*last.cpu && max(last.compiling, next.compiling) <= warmCompiling {
			break
		}
		last = next
	}
	for range windows {
		w := r.measure(time.Duration(must(strconv.Atoi(os.Args[6]))) * time.Second)
		if w.rate == 0 {
			check(errors.New("no operation has ended in a window"))
		}
		fmt.Println(w.rate, w.p50, w.p99, w.cpu, w.busiest)
	}
	// The workers run until the process ends, and their errors about the deleted topic do not count.
	ending.Lock()
	if _, err := admin.DeleteTopic(r.ctx, name); err != nil {
		fail(err)
	}
}

// Whoever holds it decides the exit code.
var ending sync.Mutex

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		ending.Lock()
		fail(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (r *run) client(more ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(slices.Concat(r.options, more)...))
}

// done counts operations that have just ended.
func (r *run) done(begun time.Time, count int) {
	r.lock.Lock()
	defer r.lock.Unlock()
	r.latencies, r.count = append(r.latencies, time.Since(begun)), r.count+count
}

func (r *run) take() (latencies []time.Duration, count int) {
	r.lock.Lock()
	defer r.lock.Unlock()
	latencies, count, r.latencies, r.count = r.latencies, r.count, nil, 0
	return latencies, count
}

func (r *run) measure(length time.Duration) window {
	before, compiledBefore := r.threadTimes()
	r.take()
	begun := time.Now()
	time.Sleep(length)
	latencies, count := r.take()
	w := window{rate: float64(count) / time.Since(begun).Seconds()}
	if count == 0 {
		return w
	}
	after, compiled := r.threadTimes()
	w.compiling = (compiled - compiledBefore) / float64(length.Microseconds())
	for thread, us := range after {
		forOne := (us - before[thread]) / float64(count)
		w.cpu, w.busiest = w.cpu+forOne, max(w.busiest, forOne)
	}
	slices.Sort(latencies)
	w.p50, w.p99 = latencies[len(latencies)/2].Seconds()*1e3, latencies[len(latencies)*99/100].Seconds()*1e3
	return w
}

// threadTimes returns the CPU time of each thread of the brokers in µs, and apart from these that of Java's compilers.
func (r *run) threadTimes() (times map[string]float64, compilers float64) {
	times = map[string]float64{}
	for _, pid := range r.brokers {
		for _, thread := range must(filepath.Glob("/proc/" + pid + "/task/*")) {
			name, _ := os.ReadFile(thread + "/comm")
			figures, err := os.ReadFile(thread + "/schedstat")
			if err != nil {
				continue // The thread has ended.
			}
			us := must(strconv.ParseFloat(strings.Fields(string(figures))[0], 64)) / 1e3
			if strings.Contains(string(name), "Compiler") {
				compilers += us
			} else {
				times[thread] = us
			}
		}
	}
	return times, compilers
}
