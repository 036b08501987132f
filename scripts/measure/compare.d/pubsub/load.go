package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// bench/src/queue.rs applies the same load with the Rust client.
const (
	eventBytes = 1024
	// The concurrent publishers, which share a connection, and the most events that each has in flight.
	publishers  = 8
	batchEvents = 500
	// The unacknowledged events that a worker may hold.
	inFlightMax = 1000
	// The events that may be published but not yet delivered at full speed.
	backlogMax = 16000
	// How long a turn may take beyond its publishing.
	timeout = 60 * time.Second
	// Lets the publishers start before the first event is due.
	scheduleLead = time.Millisecond
)

type load struct {
	seconds int
	// Events per second; 0 means as many as the workers keep up with.
	rate    int
	workers int
}

// A publisher stores values, and returns once they are acknowledged. Only one goroutine calls it.
type publisher func(ctx context.Context, values [][]byte) error

// A queue is one broker's topic with its subscription.
type queue interface {
	publisher() publisher
	// work opens a connection, calls `ready`, and then handles and acknowledges values until the
	// context ends.
	work(ctx context.Context, ready func(), handle func(values ...[]byte) error) error
	// isConfirmed returns whether the broker has confirmed the acknowledgement of so many events.
	isConfirmed(ctx context.Context, events int) (bool, error)
}

// A batch is a publisher's reusable values, which are incompressible and begin with their numbers.
type batch struct {
	values [][]byte
}

func newBatch() *batch {
	pool := make([]byte, batchEvents*eventBytes)
	rand.Read(pool)
	return &batch{slices.Collect(slices.Chunk(pool, eventBytes))[:0]}
}

func (b *batch) add(number int) {
	b.values = b.values[:len(b.values)+1]
	binary.LittleEndian.PutUint64(b.values[len(b.values)-1], uint64(number))
}

func (b *batch) flush(ctx context.Context, publish publisher) error {
	defer func() { b.values = b.values[:0] }()
	return publish(ctx, b.values)
}

func numberOf(value []byte) (int, error) {
	if len(value) != eventBytes {
		return 0, fmt.Errorf("an event has %d bytes", len(value))
	}
	return int(binary.LittleEndian.Uint64(value)), nil
}

// A turn numbers its events from 0. Event 0 opens the connections, and is not measured.
type turn struct {
	load  load
	queue queue
	epoch time.Time
	// The events that have been given a number.
	sent atomic.Int64
	// Holds one element for each batch of the backlog.
	backlog chan struct{}

	mutex sync.Mutex
	// When each event arrived, since `epoch`; 0 if it has not.
	arrivals []time.Duration
	arrived  int
}

// measure fails unless every event is delivered once, and its acknowledgement is confirmed.
func measure(queue queue, servers cluster, load load) (result, error) {
	t := &turn{load: load, queue: queue, epoch: time.Now(), backlog: make(chan struct{}, backlogMax/batchEvents)}
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(load.seconds)*time.Second+timeout)
	ctx, fail := context.WithCancelCause(ctx)
	var workers, ready sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	defer fail(nil)
	for range load.workers {
		ready.Add(1)
		workers.Go(func() {
			done := sync.OnceFunc(ready.Done)
			defer done()
			fail(fmt.Errorf("a worker ended: %w", queue.work(ctx, done, t.record)))
		})
	}
	ready.Wait()
	measured, err := t.run(ctx, servers)
	if err != nil && ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	return measured, err
}

func (t *turn) run(ctx context.Context, servers cluster) (result, error) {
	first := newBatch()
	first.add(int(t.sent.Add(1)) - 1)
	if err := first.flush(ctx, t.queue.publisher()); err != nil {
		return result{}, err
	}
	if err := t.waitUntilConfirmed(ctx); err != nil {
		return result{}, err
	}

	publish := t.publishAtFullSpeed
	if t.load.rate > 0 {
		publish = t.publishOnSchedule
	}
	driverCPU, serversCPU := ownCPUTime(), servers.cpuTime()
	begin, err := publish(ctx)
	if err == nil {
		err = t.waitUntilConfirmed(ctx)
	}
	if err != nil {
		return result{}, err
	}
	measured := result{
		events:     int(t.sent.Load()) - 1,
		elapsed:    time.Since(begin),
		driverCPU:  ownCPUTime() - driverCPU,
		serversCPU: servers.cpuTime() - serversCPU,
	}
	if t.load.rate > 0 {
		measured.p50, measured.p99 = t.latencies(begin)
	}
	return measured, nil
}

// publishAtFullSpeed returns the time at which it began.
func (t *turn) publishAtFullSpeed(ctx context.Context) (time.Time, error) {
	group, ctx := errgroup.WithContext(ctx)
	begin := time.Now()
	for range publishers {
		group.Go(func() error {
			batch, publish := newBatch(), t.queue.publisher()
			for time.Since(begin).Seconds() < float64(t.load.seconds) {
				select {
				case t.backlog <- struct{}{}:
				case <-ctx.Done():
					return errors.New("published events did not arrive")
				}
				end := int(t.sent.Add(batchEvents))
				for number := end - batchEvents; number < end; number++ {
					batch.add(number)
				}
				if err := batch.flush(ctx, publish); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return begin, group.Wait()
}

func (t *turn) interval() time.Duration { return time.Second / time.Duration(t.load.rate) }

// publishOnSchedule returns the first event's due time. A free publisher takes all events that are
// due, so a slow publish delays no due time, which avoids coordinated omission.
func (t *turn) publishOnSchedule(ctx context.Context) (time.Time, error) {
	group, ctx := errgroup.WithContext(ctx)
	count := t.load.rate * t.load.seconds
	due := make(chan int, count)
	for range publishers {
		batch, publish := newBatch(), t.queue.publisher()
		group.Go(func() error {
			for number := range due {
				for isDue := true; isDue; {
					batch.add(number)
					isDue = false
					if len(batch.values) < batchEvents {
						select {
						case number, isDue = <-due:
						default:
						}
					}
				}
				if err := batch.flush(ctx, publish); err != nil {
					return err
				}
			}
			return nil
		})
	}
	begin := time.Now().Add(scheduleLead)
	group.Go(func() error {
		defer close(due)
		return onSchedule(ctx, begin, t.interval(), count, func(int) { due <- int(t.sent.Add(1)) - 1 })
	})
	return begin, group.Wait()
}

// record notes arrivals. Nothing fails during a turn, so no event may arrive twice.
func (t *turn) record(values ...[]byte) error {
	now := time.Since(t.epoch)
	t.mutex.Lock()
	defer t.mutex.Unlock()
	for _, value := range values {
		number, err := numberOf(value)
		if err != nil {
			return err
		}
		if number < 0 || number >= int(t.sent.Load()) {
			return fmt.Errorf("event %d was not published", number)
		}
		for len(t.arrivals) <= number {
			t.arrivals = append(t.arrivals, 0)
		}
		if t.arrivals[number] != 0 {
			return fmt.Errorf("event %d arrived twice", number)
		}
		t.arrivals[number] = now
		if t.load.rate == 0 && t.arrived > 0 && t.arrived%batchEvents == 0 {
			<-t.backlog
		}
		t.arrived++
	}
	return nil
}

func (t *turn) waitUntilConfirmed(ctx context.Context) error {
	events := int(t.sent.Load())
	err := until(ctx, "the deliveries", func() (bool, error) {
		t.mutex.Lock()
		defer t.mutex.Unlock()
		return t.arrived == events, nil
	})
	if err != nil {
		return err
	}
	return until(ctx, "the confirmations", func() (bool, error) { return t.queue.isConfirmed(ctx, events) })
}

// latencies returns the median and the 99th percentile of the times from due to delivered.
func (t *turn) latencies(begin time.Time) (p50, p99 time.Duration) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	var delays []time.Duration
	for position, arrival := range t.arrivals[1:] {
		delays = append(delays, arrival-begin.Sub(t.epoch)-time.Duration(position)*t.interval())
	}
	slices.Sort(delays)
	return delays[len(delays)/2], delays[len(delays)*99/100]
}
