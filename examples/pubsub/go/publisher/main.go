// Publisher publishes each line of its input as an event, and prints the event's position.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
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
		log.Fatal("usage: publisher ADDRESS TOPIC KEY")
	}
	// Pings detect a frozen node, whose connections stay open.
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}
	conn, err := grpc.NewClient(os.Args[1], grpc.WithKeepaliveParams(pings),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		event := &pb.Event{Key: []byte(os.Args[3]), Value: []byte(lines.Text())}
		response, err := publish(pb.NewPubSubServiceClient(conn), os.Args[2], event)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d:%d\n", response.Positions[0].Partition, response.Positions[0].Offset)
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}

// publish retries for two minutes. The idempotency key keeps a retry from storing events twice.
func publish(client pb.PubSubServiceClient, topic string, events ...*pb.Event) (*pb.PublishResponse, error) {
	request := &pb.PublishRequest{Topic: topic, Events: events, IdempotencyKey: rand.Text()}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for {
		// A proxy can report a lost node with any of these codes.
		switch response, err := client.Publish(ctx, request); status.Code(err) {
		case codes.Unavailable, codes.Canceled, codes.Internal, codes.Unknown:
			log.Printf("retrying: %v", err)
			time.Sleep(time.Second)
		default:
			return response, err
		}
	}
}
