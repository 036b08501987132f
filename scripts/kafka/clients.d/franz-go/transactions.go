package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// transactions commits, aborts and commits a transaction, and prints the events that a committed reader receives.
func transactions(brokers []string, topic string) {
	ctx := context.Background()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.TransactionalID(topic), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	check(err)
	defer client.Close()
	for _, value := range []string{"first", "aborted", "last"} {
		check(client.BeginTransaction())
		check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
		check(client.EndTransaction(ctx, kgo.TransactionEndTry(value != "aborted")))
	}
	for {
		for _, event := range client.PollFetches(ctx).Records() {
			fmt.Println(string(event.Value))
			if string(event.Value) == "last" {
				return
			}
		}
	}
}
