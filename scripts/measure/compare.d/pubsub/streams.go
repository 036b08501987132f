package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "example.com/compare/highwater/pubsub/v1"
)

const (
	publishesPerSecond = 10
	// Every so many streams, one stops reading.
	stallingEvery = 10
	// HTTP/2's default. By default, Go widens it, and would buffer what a stalled stream does not read.
	streamWindowBytes     = 65535
	connectionWindowBytes = 16 << 20
	reconnectInterval     = 100 * time.Millisecond
)

// A fanOut is a topic with its publisher, and many unnamed streams at one node.
type fanOut struct {
	nodes     highwater
	topic     string
	publish   publisher
	published int
	readers   []*reader
	// Write-locked while the readers that stall must not read.
	gate       sync.RWMutex
	reconnects atomic.Int64
}

// A reader is one unnamed stream.
type reader struct {
	stalls   bool
	received atomic.Int64
	// The sum of the received events' numbers.
	sum         atomic.Int64
	nextOffsets []int64
}

// A phase is what the nodes used while one condition lasted.
type phase struct {
	name                  string
	peakKiB               []int64
	driverCPU, serversCPU time.Duration
}

// measureStreams prints the nodes' memory with many streams, and fails unless each is complete.
func measureStreams(nodes highwater) error {
	f := &fanOut{nodes: nodes, topic: "streams"}
	node, err := nodes.createTopic(f.topic)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Duration(*seconds)*time.Second+3*timeout)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	phases, err := f.run(ctx, fail, nodes.addresses[node])
	if err != nil && ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), err)
	}
	fail(nil)
	if err != nil {
		return fmt.Errorf("streams: %w", errors.Join(err, nodes.admin("topic", "delete", f.topic)))
	}

	fmt.Printf("\n%d unnamed streams on %d connections to one node, %d events/s: each received all %d events, with %d reconnections\n\n",
		*streams, connectionCount(), eventsPerPublish()*publishesPerSecond, f.published, f.reconnects.Load())
	fmt.Println("| | that node's peak, MiB | KiB for each stream | the same, on the other nodes together | CPU s, driver | CPU s, servers |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: |")
	baseline := phases[0].peakKiB
	for _, phase := range phases {
		var all int64
		for index, peak := range phase.peakKiB {
			all += peak - baseline[index]
		}
		own := phase.peakKiB[node] - baseline[node]
		fmt.Printf("| %s | %.0f | %.1f | %.1f | %.1f | %.1f |\n", phase.name, float64(phase.peakKiB[node])/1024,
			float64(own)/float64(*streams), float64(all-own)/float64(*streams), phase.driverCPU.Seconds(), phase.serversCPU.Seconds())
	}
	fmt.Println()
	return nodes.admin("topic", "delete", f.topic)
}

func connectionCount() int {
	if *connections == 0 {
		return *streams
	}
	return min(*connections, *streams)
}

func eventsPerPublish() int { return min(batchEvents, max(1, *streamRate/publishesPerSecond)) }

// run returns the phases, of which the first has no streams. The streams end with the context.
func (f *fanOut) run(ctx context.Context, fail context.CancelCauseFunc, address string) ([]phase, error) {
	var pool []*grpc.ClientConn
	for range 1 + connectionCount() {
		connection, err := dial(address, grpc.WithStaticStreamWindowSize(streamWindowBytes), grpc.WithStaticConnWindowSize(connectionWindowBytes))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { connection.Close() })
		pool = append(pool, connection)
	}
	f.publish, pool = newPublisher(pool[0], f.topic, false), pool[1:]

	steps := []struct {
		name string
		run  func() error
	}{
		{"no streams", func() error { return f.publishFor(ctx, 1) }},
		{"opened, and caught up", func() error {
			for index := range *streams {
				reader := &reader{stalls: index%stallingEvery == 0, nextOffsets: make([]int64, *partitions)}
				f.readers = append(f.readers, reader)
				go func() { fail(fmt.Errorf("stream %d: %w", index, f.read(ctx, reader, pool[index%len(pool)]))) }()
			}
			return f.waitUntilComplete(ctx, true)
		}},
		{"all read", func() error {
			return errors.Join(f.publishFor(ctx, *seconds), f.waitUntilComplete(ctx, true))
		}},
		{"a tenth do not read", func() error {
			f.gate.Lock()
			defer f.gate.Unlock()
			return errors.Join(f.publishFor(ctx, *seconds), f.waitUntilComplete(ctx, false))
		}},
		{"they catch up", func() error { return f.waitUntilComplete(ctx, true) }},
	}
	var phases []phase
	for _, step := range steps {
		measured, err := f.observe(step.name, step.run)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", step.name, err)
		}
		phases = append(phases, measured)
	}
	expectedSum := int64(f.published) * int64(f.published-1) / 2
	if slices.ContainsFunc(f.readers, func(r *reader) bool { return r.sum.Load() != expectedSum }) {
		return nil, errors.New("a stream has other events than were published")
	}
	return phases, nil
}

// observe samples the nodes' memory while `run` runs.
func (f *fanOut) observe(name string, run func() error) (phase, error) {
	driverCPU, serversCPU, peaks := ownCPUTime(), f.nodes.cpuTime(), f.nodes.anonymousKiB()
	done := make(chan error)
	go func() { done <- run() }()
	var err error
	for isRunning := true; isRunning; {
		select {
		case err = <-done:
			isRunning = false
		case <-time.After(idlePollInterval):
		}
		for index, size := range f.nodes.anonymousKiB() {
			peaks[index] = max(peaks[index], size)
		}
	}
	return phase{name, peaks, ownCPUTime() - driverCPU, f.nodes.cpuTime() - serversCPU}, err
}

func (f *fanOut) publishFor(ctx context.Context, seconds int) error {
	batch, begin := newBatch(), time.Now()
	for index := range seconds * publishesPerSecond {
		time.Sleep(time.Until(begin.Add(time.Duration(index) * time.Second / publishesPerSecond)))
		for range eventsPerPublish() {
			batch.add(f.published)
			f.published++
		}
		if err := batch.flush(ctx, f.publish); err != nil {
			return err
		}
	}
	return nil
}

func (f *fanOut) waitUntilComplete(ctx context.Context, includesStalling bool) error {
	return until(ctx, "every stream to be complete", func() (bool, error) {
		return !slices.ContainsFunc(f.readers, func(r *reader) bool {
			return (includesStalling || !r.stalls) && r.received.Load() != int64(f.published)
		}), nil
	})
}

// read follows the topic from its start, and resumes by cursor if the node ends the stream.
func (f *fanOut) read(ctx context.Context, r *reader, connection *grpc.ClientConn) error {
	for start := "start"; ; {
		stream, response, err := subscribe(ctx, connection, &pb.Open{Topic: f.topic, Start: start})
		for ; err == nil; response, err = stream.Recv() {
			if err := r.record(response); err != nil {
				return err
			}
			if response.Cursor != "" {
				start = response.Cursor
			}
			if r.stalls {
				f.gate.RLock()
				f.gate.RUnlock()
			}
		}
		if status.Code(err) != codes.Unavailable || ctx.Err() != nil {
			return err
		}
		f.reconnects.Add(1)
		time.Sleep(reconnectInterval)
	}
}

// record checks that each partition's offsets follow without a gap or a repetition.
func (r *reader) record(response *pb.SubscribeResponse) error {
	for _, delivery := range response.Deliveries {
		number, err := numberOf(delivery.GetEvent().GetValue())
		if err != nil {
			return err
		}
		partition, offset := delivery.Position.Partition, delivery.Position.Offset
		if expected := r.nextOffsets[partition]; offset != expected {
			return fmt.Errorf("partition %d continued at offset %d instead of %d", partition, offset, expected)
		}
		r.nextOffsets[partition]++
		r.sum.Add(int64(number))
	}
	r.received.Add(int64(len(response.Deliveries)))
	return nil
}
