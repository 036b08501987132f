package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "example.com/compare/highwater/pubsub/v1"
)

// highwater is a cluster whose nodes have the IDs from 1.
type highwater struct {
	cluster
}

// execute runs one of Highwater's programs, and decodes its output into `output` unless that is nil.
func (h highwater) execute(output any, program string, arguments ...string) (*os.ProcessState, error) {
	command := exec.Command(filepath.Join(*binaries, program), arguments...)
	command.Env = append(os.Environ(), "HIGHWATER_SERVERS="+strings.Join(h.addresses, ","))
	var messages bytes.Buffer
	command.Stderr = &messages
	text, err := command.Output()
	if err == nil && output != nil {
		err = json.Unmarshal(text, output)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", program, strings.Join(arguments, " "), err, messages.String())
	}
	return command.ProcessState, nil
}

func (h highwater) admin(arguments ...string) error {
	_, err := h.execute(nil, "broker-cli", append(arguments, "--yes")...)
	return err
}

// createTopic returns the index of a node that does not lead the first partition. Behind a load
// balancer, most clients reach such a node, which has to forward everything.
func (h highwater) createTopic(topic string) (int, error) {
	if err := h.admin("topic", "create", topic, "--partitions", strconv.Itoa(*partitions)); err != nil {
		return 0, err
	}
	if err := h.admin("cluster", "health", "--wait"); err != nil {
		return 0, err
	}
	var description struct{ Partitions []struct{ Leader int } }
	if _, err := h.execute(&description, "broker-cli", "topic", "describe", topic, "-o", "json"); err != nil {
		return 0, err
	}
	return description.Partitions[0].Leader % len(h.addresses), nil
}

// withQueue calls `run` with a new topic and a queue of the same name, and then deletes both.
func (h highwater) withQueue(name string, run func(address string) (result, error)) (result, error) {
	node, err := h.createTopic(name)
	if err == nil {
		err = h.admin("queue", "create", name, "--topic", name)
	}
	if err != nil {
		return result{}, err
	}
	measured, err := run(h.addresses[node])
	return measured, errors.Join(err, h.admin("queue", "delete", name), h.admin("topic", "delete", name))
}

// rustClient runs `bench queue`, which connects to the leaders.
func (h highwater) rustClient(topic string, load load) (result, error) {
	return h.withQueue(topic, func(string) (result, error) {
		arguments := []string{"queue", "--queue", topic, "--duration", strconv.Itoa(load.seconds), "--workers", strconv.Itoa(load.workers)}
		if load.rate > 0 {
			arguments = append(arguments, "--rate", strconv.Itoa(load.rate))
		}
		var report struct {
			Events    int
			Seconds   float64
			LatencyUS struct{ P50, P99 int64 } `json:"latency_us"`
		}
		serversCPU := h.cpuTime()
		process, err := h.execute(&report, "bench", arguments...)
		if err != nil {
			return result{}, err
		}
		return result{
			events:     report.Events,
			elapsed:    time.Duration(report.Seconds * float64(time.Second)),
			p50:        time.Duration(report.LatencyUS.P50) * time.Microsecond,
			p99:        time.Duration(report.LatencyUS.P99) * time.Microsecond,
			driverCPU:  process.UserTime() + process.SystemTime(),
			serversCPU: h.cpuTime() - serversCPU,
		}, nil
	})
}

func (h highwater) stubs(isIdempotent bool) func(string, load) (result, error) {
	return func(topic string, load load) (result, error) {
		return h.withQueue(topic, func(address string) (result, error) {
			connection, err := dial(address)
			if err != nil {
				return result{}, err
			}
			defer connection.Close()
			return measure(&subscription{connection: connection, topic: topic, isIdempotent: isIdempotent}, h.cluster, load)
		})
	}
}

func dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
}

// subscribe opens a stream, and returns it with its first response, which confirms `open`.
func subscribe(ctx context.Context, connection *grpc.ClientConn, open *pb.Open) (pb.PubSubService_SubscribeClient, *pb.SubscribeResponse, error) {
	stream, err := pb.NewPubSubServiceClient(connection).Subscribe(ctx)
	if err != nil {
		return nil, nil, err
	}
	// If this fails, Recv returns the reason.
	_ = stream.Send(&pb.SubscribeRequest{Open: open})
	response, err := stream.Recv()
	return stream, response, err
}

func newPublisher(connection *grpc.ClientConn, topic string, isIdempotent bool) publisher {
	stub, request := pb.NewPubSubServiceClient(connection), &pb.PublishRequest{Topic: topic}
	events := make([]*pb.Event, batchEvents)
	for index := range events {
		events[index] = &pb.Event{}
	}
	return func(ctx context.Context, values [][]byte) error {
		for index, value := range values {
			events[index].Value = value
		}
		request.Events = events[:len(values)]
		if isIdempotent {
			request.IdempotencyKey = rand.Text()
		}
		response, err := stub.Publish(ctx, request)
		if err == nil && len(response.Positions) != len(values) {
			err = fmt.Errorf("%d events got %d positions", len(values), len(response.Positions))
		}
		return err
	}
}

// A subscription is a named one, which has its topic's name.
type subscription struct {
	connection   *grpc.ClientConn
	topic        string
	isIdempotent bool
	settled      atomic.Int64
}

func (s *subscription) publisher() publisher {
	return newPublisher(s.connection, s.topic, s.isIdempotent)
}

func (s *subscription) work(ctx context.Context, ready func(), handle func(...[]byte) error) error {
	connection, err := dial(s.connection.Target())
	if err != nil {
		return err
	}
	defer connection.Close()
	stream, response, err := subscribe(ctx, connection, &pb.Open{Topic: s.topic, Subscription: s.topic, InFlightMax: inFlightMax})
	if err != nil {
		return err
	}
	ready()
	var values [][]byte
	for ; err == nil; response, err = stream.Recv() {
		if len(response.Lost) > 0 {
			return fmt.Errorf("%d locks were lost", len(response.Lost))
		}
		s.settled.Add(int64(len(response.Settled)))
		if len(response.Deliveries) == 0 {
			continue
		}
		values = values[:0]
		// One allocation for all of them. gRPC forbids changing a message that was sent.
		settlements := make([]pb.Settlement, len(response.Deliveries))
		request := &pb.SubscribeRequest{Settlements: make([]*pb.Settlement, len(settlements))}
		for index, delivery := range response.Deliveries {
			values = append(values, delivery.GetEvent().GetValue())
			settlements[index].Receipt, settlements[index].Outcome = delivery.Receipt, pb.Outcome_OUTCOME_ACKNOWLEDGE
			request.Settlements[index] = &settlements[index]
		}
		if err := handle(values...); err != nil {
			return err
		}
		// If this fails, Recv returns the reason.
		_ = stream.Send(request)
	}
	return err
}

func (s *subscription) isConfirmed(_ context.Context, events int) (bool, error) {
	return s.settled.Load() == int64(events), nil
}
