// Publishes numbered events and reads them in a group of two, of which one goes.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func reader(ctx context.Context, brokers []string, topic string, seen *sync.Map) {
	member, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(topic+"-readers"), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.SessionTimeout(6*time.Second))
	if err != nil {
		panic(err)
	}
	defer member.Close()
	for ctx.Err() == nil {
		member.PollFetches(ctx).EachRecord(func(event *kgo.Record) { seen.Store(string(event.Value), true) })
	}
}

func size(seen *sync.Map) int {
	count := 0
	seen.Range(func(_, _ any) bool { count++; return true })
	return count
}

func main() {
	if os.Args[1] == "transactions" {
		transactions(strings.Split(os.Args[2], ","), os.Args[3])
		return
	}
	brokers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	count, _ := strconv.Atoi(os.Args[3])
	var seen sync.Map
	go reader(context.Background(), brokers, topic, &seen)
	brief, end := context.WithCancel(context.Background())
	go reader(brief, brokers, topic, &seen)
	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ProducerBatchCompression(kgo.SnappyCompression()))
	if err != nil {
		panic(err)
	}
	var failure error
	for number := 0; number < count; number++ {
		event := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(number % 100)), Value: []byte(strconv.Itoa(number))}
		producer.Produce(context.Background(), event, func(_ *kgo.Record, err error) {
			if err != nil {
				failure = err
			}
		})
		if number == count/2 {
			end()
		}
		if number%10 == 0 {
			time.Sleep(60 * time.Second / time.Duration(count))
		}
	}
	if err := producer.Flush(context.Background()); err != nil || failure != nil {
		panic(fmt.Sprint(err, failure))
	}
	for tries := 0; tries < 600 && size(&seen) < count; tries++ {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Printf("%d of %d events read\n", size(&seen), count)
	if size(&seen) != count {
		os.Exit(1)
	}
}
