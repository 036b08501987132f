package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	consumerName   = "workers"
	attemptTimeout = 3 * time.Second
)

// jetStream is a cluster of NATS servers, which are named n0, n1 and so on.
type jetStream struct {
	cluster
	// Whether the workers may hold as many messages as those of the other sides.
	hasEqualWindow bool
}

func connectNATS(address string) (jetstream.JetStream, error) {
	connection, err := nats.Connect(address)
	if err != nil {
		return nil, err
	}
	// The client stalls at its limit, so that has to be above the window.
	return jetstream.New(connection, jetstream.WithPublishAsyncMaxPending(2*publishers*batchEvents))
}

// run uses a replicated stream and a durable pull consumer, which otherwise have the default settings.
func (j jetStream) run(name string, load load) (result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	admin, err := connectNATS(j.addresses[0])
	if err != nil {
		return result{}, err
	}
	defer admin.Conn().Close()
	// New servers ignore requests until they have elected a leader, and know their peers a little later.
	var stream jetstream.Stream
	created := until(ctx, "a stream", func() (bool, error) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		stream, err = admin.CreateStream(attempt, jetstream.StreamConfig{Name: name, Replicas: len(j.addresses)})
		return err == nil, nil
	})
	if created != nil {
		return result{}, errors.Join(created, err)
	}
	config := jetstream.ConsumerConfig{Durable: consumerName, AckPolicy: jetstream.AckExplicitPolicy}
	var pulls []jetstream.PullConsumeOpt
	if j.hasEqualWindow {
		config.MaxAckPending = load.workers * inFlightMax
		pulls = append(pulls, jetstream.PullMaxMessages(inFlightMax))
	}
	consumer, err := stream.CreateConsumer(ctx, config)
	if err != nil {
		return result{}, err
	}
	// As with Highwater, the one address is not the leader's.
	var leader int
	if _, err := fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "n%d", &leader); err != nil {
		return result{}, fmt.Errorf("the stream has no leader: %w", err)
	}
	address := j.addresses[(leader+1)%len(j.addresses)]
	client, err := connectNATS(address)
	if err != nil {
		return result{}, err
	}
	defer client.Conn().Close()
	measured, err := measure(natsQueue{address, name, client, consumer, pulls}, j.cluster, load)

	ctx, cancel = context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return measured, errors.Join(err, admin.DeleteStream(ctx, name))
}

type natsQueue struct {
	address  string
	stream   string
	client   jetstream.JetStream
	consumer jetstream.Consumer
	pulls    []jetstream.PullConsumeOpt
}

func (q natsQueue) publisher() publisher {
	futures := make([]jetstream.PubAckFuture, batchEvents)
	return func(ctx context.Context, values [][]byte) (err error) {
		for index, value := range values {
			if futures[index], err = q.client.PublishAsync(q.stream, value); err != nil {
				return err
			}
		}
		for _, future := range futures[:len(values)] {
			select {
			case <-future.Ok():
			case err := <-future.Err():
				return err
			case <-ctx.Done():
				return errors.New("a publish was not acknowledged")
			}
		}
		return nil
	}
}

func (q natsQueue) work(ctx context.Context, ready func(), handle func(...[]byte) error) error {
	client, err := connectNATS(q.address)
	if err != nil {
		return err
	}
	defer client.Conn().Close()
	consumer, err := client.Consumer(ctx, q.stream, consumerName)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	consuming, err := consumer.Consume(func(message jetstream.Msg) {
		if err := errors.Join(handle(message.Data()), message.Ack()); err != nil {
			fail(err)
		}
	}, q.pulls...)
	if err != nil {
		return err
	}
	defer consuming.Stop()
	ready()
	<-ctx.Done()
	return context.Cause(ctx)
}

// isConfirmed reads the consumer's state, because a reply to each acknowledgement would slow the
// servers down.
func (q natsQueue) isConfirmed(ctx context.Context, events int) (bool, error) {
	info, err := q.consumer.Info(ctx)
	return err == nil && info.AckFloor.Stream == uint64(events), err
}
