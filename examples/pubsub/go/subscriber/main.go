// Subscriber prints and acknowledges the events of a named subscription.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	pb "example.com/pubsub/highwater/pubsub/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: subscriber ADDRESS TOPIC SUBSCRIPTION")
	}
	open := &pb.Open{Topic: os.Args[2], Subscription: os.Args[3], Ordered: true,
		InFlightMax: 10, AckDeadlineMs: 30_000, ClientName: fmt.Sprint("go-", os.Getpid())}
	for {
		switch err := subscribe(os.Args[1], open); status.Code(err) {
		case codes.Unavailable, codes.Canceled, codes.Internal, codes.Unknown:
			log.Printf("reconnecting: %v", err)
			time.Sleep(time.Second)
		default:
			log.Fatal(err)
		}
	}
}

var held sync.Map // The outcome for each receipt, until the broker reports it as settled or lost.

// subscribe handles events until the stream ends. If a Send fails, Recv returns the reason.
func subscribe(address string, open *pb.Open) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close() // The next connection may reach another node.
	ctx, cancel := context.WithCancel(context.Background())
	silence := time.AfterFunc(10*time.Second, cancel) // A live node responds every 2 s.
	stream, err := pb.NewPubSubServiceClient(conn).Subscribe(ctx, grpc.MaxCallRecvMsgSize(24<<20))
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.SubscribeRequest{Open: open})
	settle := func(receipt, outcome any) bool {
		held.Store(receipt, outcome)
		one := []*pb.Settlement{{Receipt: receipt.(string), Outcome: outcome.(pb.Outcome)}}
		return stream.Send(&pb.SubscribeRequest{Settlements: one}) == nil
	}
	held.Range(settle) // What the previous stream left.
	deliveries := make(chan *pb.Delivery, 100)
	go func() { // Keeps reading while a handler runs.
		defer func() { cancel(); close(deliveries) }()
		var response *pb.SubscribeResponse
		for response, err = stream.Recv(); err == nil; response, err = stream.Recv() {
			silence.Reset(10 * time.Second)
			for _, receipt := range append(response.Settled, response.Lost...) {
				held.Delete(receipt)
			}
			for _, delivery := range response.Deliveries {
				held.Store(delivery.Receipt, pb.Outcome_OUTCOME_POSTPONE)
				deliveries <- delivery
			}
		}
	}()
	for delivery := range deliveries {
		if _, isHeld := held.Load(delivery.Receipt); isHeld && ctx.Err() == nil {
			fmt.Printf("%s %s\n", delivery.Event.Key, delivery.Event.Value)
			settle(delivery.Receipt, pb.Outcome_OUTCOME_ACKNOWLEDGE)
		}
	}
	return err
}
