// Subscriber prints and acknowledges the events of a named subscription.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	pb "example.com/pubsub/highwater/pubsub/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: subscriber ADDRESS TOPIC SUBSCRIPTION")
	}
	// Pings detect a frozen node, whose connections stay open.
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}
	conn, err := grpc.NewClient(os.Args[1], grpc.WithKeepaliveParams(pings),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	open := &pb.Open{Topic: os.Args[2], Subscription: os.Args[3], Ordered: true}
	for {
		switch err := subscribe(pb.NewPubSubServiceClient(conn), open); status.Code(err) {
		case codes.Unavailable, codes.Internal, codes.Unknown:
			log.Printf("reconnecting: %v", err)
			time.Sleep(time.Second)
		default:
			log.Fatal(err)
		}
	}
}

// subscribe handles events until the stream fails. If a Send fails, Recv returns the reason.
func subscribe(client pb.PubSubServiceClient, open *pb.Open) error {
	stream, err := client.Subscribe(context.Background(), grpc.MaxCallRecvMsgSize(24<<20))
	if err != nil {
		return err
	}
	_ = stream.Send(&pb.SubscribeRequest{Open: open})
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, delivery := range response.Deliveries {
			fmt.Printf("%s %s\n", delivery.Event.Key, delivery.Event.Value)
			done := &pb.Settlement{Receipt: delivery.Receipt, Outcome: pb.Outcome_OUTCOME_ACKNOWLEDGE}
			_ = stream.Send(&pb.SubscribeRequest{Settlements: []*pb.Settlement{done}})
		}
	}
}
