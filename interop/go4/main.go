// Runs the official Go client of RocketMQ 4, unchanged: each kind of producer and consumer once. Then it sends and receives until
// the standard input ends, while nodes are killed. Arguments: the name servers, and a factor for all timeouts. With a third
// argument it only tests the credentials in the environment.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const messages = 30

type clients struct {
	servers  primitive.NsResolver
	patience time.Duration
	// Empty without access control.
	user primitive.Credentials
}

// texts is a list of bodies in the order of their arrival. Several goroutines append.
type texts struct {
	mutex sync.Mutex
	all   []string
}

func (t *texts) add(text string) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.all = append(t.all, text)
}

func (t *texts) copy() []string {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return slices.Clone(t.all)
}

// hasAll reports whether all of these have arrived.
func (t *texts) hasAll(wanted []string) bool {
	arrived := map[string]bool{}
	for _, text := range t.copy() {
		arrived[text] = true
	}
	return !slices.ContainsFunc(wanted, func(text string) bool { return !arrived[text] })
}

func (c *clients) await(what string, holds func() bool) error {
	deadline := time.Now().Add(c.patience)
	for !holds() {
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out: %s", what)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

func (c *clients) producer(group string) (rocketmq.Producer, error) {
	made, err := rocketmq.NewProducer(producer.WithNsResolver(c.servers), producer.WithGroupName(group),
		producer.WithRetry(3), producer.WithQueueSelector(producer.NewHashQueueSelector()), producer.WithCredentials(c.user))
	if err != nil {
		return nil, err
	}
	return made, made.Start()
}

// push starts a consumer that adds the bodies of a topic to a list.
func (c *clients) push(topic string, isOrdered bool, into *texts) (rocketmq.PushConsumer, error) {
	made, err := rocketmq.NewPushConsumer(consumer.WithNsResolver(c.servers), consumer.WithGroupName(topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithConsumerOrder(isOrdered),
		consumer.WithCredentials(c.user))
	if err != nil {
		return nil, err
	}
	take := func(_ context.Context, arrived ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, message := range arrived {
			into.add(string(message.Body))
		}
		return consumer.ConsumeSuccess, nil
	}
	if err := made.Subscribe(topic, consumer.MessageSelector{}, take); err != nil {
		return nil, err
	}
	return made, made.Start()
}

// ordered sends messages with three sharding keys, which a consumer gets in their order.
func (c *clients) ordered() error {
	const topic = "go-ordered"
	sender, err := c.producer(topic)
	if err != nil {
		return err
	}
	defer sender.Shutdown()
	var sent []string
	for number := range messages {
		text := fmt.Sprintf("%d-%d", number%3, number/3)
		message := primitive.NewMessage(topic, []byte(text)).WithShardingKey(strconv.Itoa(number % 3))
		if _, err := sender.SendSync(context.Background(), message); err != nil {
			return err
		}
		sent = append(sent, text)
	}
	arrived := &texts{}
	reader, err := c.push(topic, true, arrived)
	if err != nil {
		return err
	}
	defer reader.Shutdown()
	if err := c.await("ordered messages", func() bool { return arrived.hasAll(sent) }); err != nil {
		return err
	}
	next := map[string]int{}
	for _, text := range arrived.copy() {
		key, number, _ := strings.Cut(text, "-")
		if number != strconv.Itoa(next[key]) {
			return fmt.Errorf("message %s came when %d was next: %v", text, next[key], arrived.copy())
		}
		next[key]++
	}
	return nil
}

// pull polls the messages of a topic.
func (c *clients) pull() error {
	const topic = "go-pull"
	sender, err := c.producer(topic)
	if err != nil {
		return err
	}
	defer sender.Shutdown()
	var sent []string
	for number := range messages {
		text := strconv.Itoa(number)
		if _, err := sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte(text))); err != nil {
			return err
		}
		sent = append(sent, text)
	}
	reader, err := rocketmq.NewPullConsumer(consumer.WithNsResolver(c.servers), consumer.WithGroupName(topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset), consumer.WithCredentials(c.user))
	if err != nil {
		return err
	}
	if err := reader.Subscribe(topic, consumer.MessageSelector{}); err != nil {
		return err
	}
	if err := reader.Start(); err != nil {
		return err
	}
	defer reader.Shutdown()
	arrived := &texts{}
	return c.await("polled messages", func() bool {
		// An error says that nothing is there yet.
		if polled, err := reader.Poll(context.Background(), time.Second); err == nil {
			for _, message := range polled.GetMsgList() {
				arrived.add(string(message.Body))
			}
			reader.ACK(context.Background(), polled, consumer.ConsumeSuccess)
		}
		return arrived.hasAll(sent)
	})
}

// decisions ends each transaction as its message says. The broker asks about a forgotten one.
type decisions struct{ asked atomic.Int32 }

func (d *decisions) ExecuteLocalTransaction(message *primitive.Message) primitive.LocalTransactionState {
	switch string(message.Body) {
	case "committed":
		return primitive.CommitMessageState
	case "rolled back":
		return primitive.RollbackMessageState
	default:
		return primitive.UnknowState
	}
}

func (d *decisions) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	d.asked.Add(1)
	return primitive.CommitMessageState
}

func (c *clients) transactions() error {
	const topic = "go-transactions"
	listener := &decisions{}
	sender, err := rocketmq.NewTransactionProducer(listener, producer.WithNsResolver(c.servers), producer.WithGroupName(topic),
		producer.WithCredentials(c.user))
	if err != nil {
		return err
	}
	if err := sender.Start(); err != nil {
		return err
	}
	defer sender.Shutdown()
	for _, text := range []string{"rolled back", "committed", "forgotten"} {
		message := primitive.NewMessage(topic, []byte(text))
		message.WithProperty("CHECK_IMMUNITY_TIME_IN_SECONDS", "3")
		if _, err := sender.SendMessageInTransaction(context.Background(), message); err != nil {
			return err
		}
	}
	arrived := &texts{}
	reader, err := c.push(topic, false, arrived)
	if err != nil {
		return err
	}
	defer reader.Shutdown()
	wanted := []string{"committed", "forgotten"}
	if err := c.await("committed messages", func() bool { return arrived.hasAll(wanted) }); err != nil {
		return err
	}
	if slices.Contains(arrived.copy(), "rolled back") || listener.asked.Load() == 0 {
		return fmt.Errorf("%d transaction checks; these arrived: %v", listener.asked.Load(), arrived.copy())
	}
	return nil
}

// load sends until the standard input ends. Every stored message must arrive. The client may give up a send at a kill: it can try a
// dead node again and again.
func (c *clients) load() error {
	const topic = "go-load"
	sender, err := c.producer(topic)
	if err != nil {
		return err
	}
	defer sender.Shutdown()
	if _, err := sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte("first"))); err != nil {
		return err
	}
	arrived := &texts{}
	reader, err := c.push(topic, false, arrived)
	if err != nil {
		return err
	}
	defer reader.Shutdown()
	var isStopped atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		isStopped.Store(true)
	}()
	// The script waits for this line.
	fmt.Println("ready")
	var stored []string
	failed := 0
	for number := 0; !isStopped.Load(); number++ {
		text := strconv.Itoa(number)
		if _, err := sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte(text))); err != nil {
			fmt.Printf("%s: %v\n", text, err)
			failed++
		} else {
			stored = append(stored, text)
		}
		time.Sleep(20 * time.Millisecond)
	}
	fmt.Printf("%d messages stored, %d sends failed\n", len(stored), failed)
	return c.await("all stored messages", func() bool { return arrived.hasAll(stored) })
}

// access sends and receives as a user. With a wrong secret a send fails at once.
func (c *clients) access() error {
	const topic = "older-go"
	sender, err := c.producer(topic)
	if err != nil {
		return err
	}
	defer sender.Shutdown()
	if _, err := sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte("allowed"))); err != nil {
		return err
	}
	arrived := &texts{}
	reader, err := c.push(topic, false, arrived)
	if err != nil {
		return err
	}
	defer reader.Shutdown()
	if err := c.await("a message with access control", func() bool { return arrived.hasAll([]string{"allowed"}) }); err != nil {
		return err
	}
	// Producers with the same name share a connection, and its credentials.
	wrong, err := rocketmq.NewProducer(producer.WithNsResolver(c.servers), producer.WithInstanceName("wrong"),
		producer.WithCredentials(primitive.Credentials{AccessKey: c.user.AccessKey, SecretKey: "wrong"}))
	if err != nil {
		return err
	}
	if err := wrong.Start(); err != nil {
		return err
	}
	defer wrong.Shutdown()
	began := time.Now()
	if _, err := wrong.SendSync(context.Background(), primitive.NewMessage(topic, []byte("refused"))); err == nil {
		return errors.New("a send with a wrong secret has succeeded")
	} else if took := time.Since(began); took > c.patience/30 {
		return fmt.Errorf("the refusal took %v: %w", took, err)
	}
	return nil
}

type part struct {
	name string
	run  func() error
}

func main() {
	slow, err := strconv.ParseFloat(os.Args[2], 64)
	if err != nil {
		fmt.Println(err)
		os.Exit(2)
	}
	rlog.SetLogLevel("error")
	c := &clients{
		servers:  primitive.NewPassthroughResolver(strings.Split(os.Args[1], ";")),
		patience: time.Duration(slow * float64(90*time.Second)),
		user:     primitive.Credentials{AccessKey: os.Getenv("INTEROP_ACCESS_KEY"), SecretKey: os.Getenv("INTEROP_SECRET_KEY")},
	}
	parts := []part{{"order", c.ordered}, {"pull", c.pull}, {"transactions", c.transactions}, {"load", c.load}}
	if len(os.Args) > 3 {
		parts = []part{{"access", c.access}}
	}
	code := 0
	for _, part := range parts {
		if err := part.run(); err != nil {
			fmt.Printf("%s: FAILED: %v\n", part.name, err)
			code = 1
		} else {
			fmt.Printf("%s: held\n", part.name)
		}
	}
	os.Exit(code)
}
