// Fills a queue of Kalda, NATS JetStream or RabbitMQ with jobs, or lets workers take them:
//
//	jobs SYSTEM ADDRESS fill COUNT
//	jobs SYSTEM ADDRESS work GROUP WORKERS TAKE COUNT SECONDS PID
//	jobs kalda ADDRESS release GROUP COUNT
//
// The workers only acknowledge. `work` prints the jobs per second, and the microseconds of CPU for a job
// in the process PID and in the workers.
package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	queueName = "jobs"
	jobBytes  = 1000
	keyCount  = 10_000
	// The workers get this time to join before the first one begins.
	joinTime = time.Second
)

// A system is a broker with one queue.
type system interface {
	fill(ctx context.Context, count int) error
	// connect returns a worker with a connection of its own.
	connect(ctx context.Context, group string, take int) (worker, error)
}

type worker interface {
	// work takes jobs and acknowledges them. It returns their number.
	work(ctx context.Context) (int, error)
	close()
}

func main() {
	address := os.Args[2]
	systems := map[string]system{
		"kalda": kalda(address), "kalda-http": api(address),
		"nats": jetStream{address, false}, "nats-sync": jetStream{address, true}, "rabbitmq": rabbit(address),
	}
	queue, ctx := systems[os.Args[1]], context.Background()
	number := func(index int) int {
		value, err := strconv.Atoi(os.Args[index])
		check(err)
		return value
	}
	switch os.Args[3] {
	case "fill":
		check(queue.fill(ctx, number(4)))
	case "release":
		check(kalda(os.Args[2]).release(ctx, os.Args[4], number(5)))
	default:
		load := load{os.Args[4], number(5), number(6), int64(number(7)), time.Duration(number(8)) * time.Second, number(9)}
		check(load.run(ctx, queue))
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// job returns a key and a value. The key k has a share of about 1/(9.2 k), as by Zipf's law.
func job(random *rand.ChaCha8) (key, value []byte) {
	value = make([]byte, jobBytes)
	random.Read(value)
	return strconv.AppendInt(nil, int64(math.Pow(keyCount+1, rand.New(random).Float64())), 10), value
}

func newRandom() *rand.ChaCha8 {
	return rand.NewChaCha8([32]byte{})
}

type load struct {
	group         string
	workers, take int
	count         int64
	time          time.Duration
	broker        int
}

type sample struct {
	at              time.Time
	jobs            int64
	broker, workers time.Duration
}

// run measures after a warm-up, until the time is over or nine tenths of the jobs are done.
func (l load) run(ctx context.Context, queue system) error {
	var done atomic.Int64
	var running sync.WaitGroup
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	begin := make(chan struct{})
	for range l.workers {
		worker, err := queue.connect(ctx, l.group, l.take)
		if err != nil {
			return err
		}
		running.Go(func() {
			defer worker.close()
			<-begin
			for working.Err() == nil {
				count, err := worker.work(working)
				done.Add(int64(count))
				if err != nil {
					stop(err)
				}
			}
		})
	}
	time.Sleep(joinTime)
	close(begin)
	sampleAt := func(jobs int64, limit time.Duration) sample {
		for end := time.Now().Add(limit); done.Load() < jobs && time.Now().Before(end) && working.Err() == nil; {
			time.Sleep(5 * time.Millisecond)
		}
		return sample{time.Now(), done.Load(), cpu(l.broker), cpu(os.Getpid())}
	}
	sampleAt(1, time.Minute)
	first := sampleAt(l.count/10, l.time/5)
	last := sampleAt(l.count*9/10, l.time)
	if err := context.Cause(working); err != nil {
		return err
	}
	stop(nil)
	running.Wait()
	jobs := float64(last.jobs - first.jobs)
	if jobs == 0 {
		return errors.New("the workers have got no job")
	}
	each := func(cpu time.Duration) float64 { return float64(cpu.Microseconds()) / jobs }
	fmt.Println(jobs/last.at.Sub(first.at).Seconds(), each(last.broker-first.broker), each(last.workers-first.workers))
	return nil
}

// cpu returns the time that the threads of a process have run. /proc/PID/stat would count in steps of 10 ms.
func cpu(pid int) (sum time.Duration) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	check(err)
	for _, file := range files {
		var ran time.Duration
		// A thread may have ended meanwhile.
		if text, err := os.ReadFile(file); err == nil {
			_, err = fmt.Sscan(string(text), &ran)
			check(err)
		}
		sum += ran
	}
	return sum
}
