// The load program for NATS: one JetStream stream, and pull consumers with explicit acknowledgements.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"ledgermq/peers/goload"
)

const (
	replicas     = 3
	adminTimeout = 10 * time.Second
	ackTimeout   = 5 * time.Second
	lease        = time.Minute
	// The server does not confirm a consumer's acknowledgements. This limit keeps it from falling behind with them.
	unacknowledgedMax = 4096
)

type client struct {
	senders   []jetstream.JetStream
	subjects  []string
	consumers []jetstream.Consumer
	read      int
}

func main() {
	goload.Main(open)
}

func open(options goload.Options) (goload.Client, error) {
	ctx, cancel := context.WithTimeout(context.Background(), adminTimeout)
	defer cancel()
	senders, err := connect(options)
	if err != nil {
		return nil, err
	}
	made := &client{senders: senders, read: options.Read}
	for partition := range options.Partitions() {
		made.subjects = append(made.subjects, fmt.Sprintf("%s.%d", options.Topic, partition))
	}
	config := jetstream.StreamConfig{Name: options.Topic, Subjects: made.subjects, Storage: jetstream.FileStorage, Replicas: replicas}
	if _, err := senders[0].CreateStream(ctx, config); err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil, err
	}
	if options.Receives() {
		err = made.createConsumers(ctx, options)
	}
	return made, err
}

// connect opens connections, each to the next of the servers.
func connect(options goload.Options) ([]jetstream.JetStream, error) {
	tls, err := options.TLS()
	if err != nil {
		return nil, err
	}
	settings := []nats.Option{nats.UserInfo(options.User, options.Password)}
	if tls != nil {
		settings = append(settings, nats.Secure(tls))
	}
	streams := make([]jetstream.JetStream, options.Connections)
	for number := range streams {
		connection, err := nats.Connect(options.Server(number), settings...)
		if err != nil {
			return nil, err
		}
		if streams[number], err = jetstream.New(connection, jetstream.WithPublishAsyncTimeout(ackTimeout)); err != nil {
			return nil, err
		}
	}
	return streams, nil
}

// createConsumers creates a durable consumer for each subject. It has the replicas of the stream.
func (c *client) createConsumers(ctx context.Context, options goload.Options) error {
	connections, err := connect(options)
	if err != nil {
		return err
	}
	for reader := range options.Readers() {
		partition := reader % len(c.subjects)
		config := jetstream.ConsumerConfig{
			Durable: fmt.Sprintf("%s-%d", options.Group, partition), AckPolicy: jetstream.AckExplicitPolicy, AckWait: lease,
			MaxAckPending: unacknowledgedMax,
		}
		if len(c.subjects) > 1 {
			config.FilterSubject = c.subjects[partition]
		}
		consumer, err := connections[reader%len(connections)].CreateOrUpdateConsumer(ctx, options.Topic, config)
		if err != nil {
			return err
		}
		c.consumers = append(c.consumers, consumer)
	}
	return nil
}

func (c *client) Send(connection, partition int, body []byte) error {
	ack, err := c.senders[connection].PublishAsync(c.subjects[partition], body)
	if err != nil {
		return err
	}
	select {
	case <-ack.Ok():
		return nil
	case err := <-ack.Err():
		return err
	}
}

func (c *client) Receive(load *goload.Load) error {
	handle := func(message jetstream.Msg) {
		load.Arrived(message.Data())
		load.Acknowledged(1, message.Ack())
	}
	failed := jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { load.Failed(err) })
	for _, consumer := range c.consumers {
		if _, err := consumer.Consume(handle, failed, jetstream.PullMaxMessages(c.read)); err != nil {
			return err
		}
	}
	return nil
}
