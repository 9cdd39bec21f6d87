// Sends and receives with the official Go client of RocketMQ 4 until the standard input ends. Arguments: the name servers, the
// history file, messages a second, and streams. Streams and events are those of ../../README.md. The mode "chosen" sends with a
// sharding key, so the client cannot take another queue.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type fields = map[string]any

type traffic struct {
	servers primitive.NsResolver
	user    primitive.Credentials
	pause   time.Duration
	stopped chan struct{}
	mutex   sync.Mutex
	history *json.Encoder
}

func (t *traffic) write(op, stream string, more fields) {
	event := fields{"client": "go4", "op": op, "stream": stream, "start_ns": time.Now().UnixNano(), "message_group": nil}
	maps.Copy(event, more)
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if err := t.history.Encode(event); err != nil {
		log.Fatal(err)
	}
}

func (t *traffic) produce(stream, mode, topic string) error {
	options := []producer.Option{producer.WithNsResolver(t.servers), producer.WithGroupName(mode), producer.WithCredentials(t.user)}
	if mode == "chosen" {
		options = append(options, producer.WithQueueSelector(producer.NewHashQueueSelector()))
	}
	sender, err := rocketmq.NewProducer(options...)
	if err != nil {
		return err
	}
	if err := sender.Start(); err != nil {
		return err
	}
	t.write("ready", stream, nil)
	for number := 0; ; number++ {
		select {
		case <-t.stopped:
			return nil
		case <-time.After(t.pause):
		}
		key := fmt.Sprintf("go4-%s-normal-%d", mode, number)
		message := primitive.NewMessage(topic, []byte("body of "+key)).WithTag("a").WithKeys([]string{key})
		if mode == "chosen" {
			message.WithShardingKey(strconv.Itoa(number % 4))
		}
		send := fields{"topic": topic, "key": key, "tag": "a", "start_ns": time.Now().UnixNano(), "ok": true, "error": nil}
		result, err := sender.SendSync(context.Background(), message)
		if err == nil && result.Status != primitive.SendOK {
			err = fmt.Errorf("%v", result)
		}
		if err != nil {
			send["ok"], send["error"] = false, err.Error()
		}
		send["end_ns"] = time.Now().UnixNano()
		t.write("send", stream, send)
	}
}

func (t *traffic) consume(stream, topic, group string) error {
	reader, err := rocketmq.NewPushConsumer(consumer.WithNsResolver(t.servers), consumer.WithGroupName(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithCredentials(t.user))
	if err != nil {
		return err
	}
	take := func(_ context.Context, arrived ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, message := range arrived {
			t.write("deliver", stream, fields{"keys": strings.Fields(message.GetKeys())})
		}
		return consumer.ConsumeSuccess, nil
	}
	if err := reader.Subscribe(topic, consumer.MessageSelector{}, take); err != nil {
		return err
	}
	if err := reader.Start(); err != nil {
		return err
	}
	t.write("ready", stream, nil)
	<-t.stopped
	return nil
}

func main() {
	file, err := os.OpenFile(os.Args[2], os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		log.Fatal(err)
	}
	rate, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	rlog.SetLogLevel("error")
	t := &traffic{
		servers: primitive.NewPassthroughResolver(strings.Split(os.Args[1], ";")),
		user:    primitive.Credentials{AccessKey: os.Getenv("INTEROP_ACCESS_KEY"), SecretKey: os.Getenv("INTEROP_SECRET_KEY")},
		pause:   time.Second / time.Duration(rate),
		stopped: make(chan struct{}),
		history: json.NewEncoder(file),
	}
	var running sync.WaitGroup
	for _, stream := range os.Args[4:] {
		running.Add(1)
		go func(stream string) {
			defer running.Done()
			parts := strings.Split(stream, ":")
			var err error
			if parts[0] == "produce" {
				err = t.produce(stream, parts[1], parts[3])
			} else {
				err = t.consume(stream, parts[2], parts[3])
			}
			if err != nil {
				t.write("died", stream, fields{"error": err.Error()})
			}
		}(stream)
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	close(t.stopped)
	running.Wait()
}
