// The load program for RabbitMQ: quorum queues, publisher confirms and manual acknowledgements, by AMQP 0-9-1.
package main

import (
	"errors"
	"fmt"
	"net/url"

	amqp "github.com/rabbitmq/amqp091-go"

	"ledgermq/peers/goload"
)

const (
	replicas = 3
	// The server does not confirm a consumer's acknowledgements. This limit, for all readers together, keeps it from falling
	// behind with them.
	unacknowledgedMax = 4096
	// One acknowledgement covers the messages that have already arrived, up to this many.
	acknowledgedTogetherMax = 32
)

type client struct {
	senders, readers []*amqp.Channel
	queues           []string
}

func main() {
	goload.Main(open)
}

func open(options goload.Options) (goload.Client, error) {
	senders, err := channels(options, options.Connections, func(channel *amqp.Channel) error { return channel.Confirm(false) })
	if err != nil {
		return nil, err
	}
	made := &client{senders: senders}
	for partition := range options.Partitions() {
		name := fmt.Sprintf("%s.%d", options.Topic, partition)
		arguments := amqp.Table{
			"x-queue-type": "quorum", "x-quorum-initial-group-size": replicas, "x-single-active-consumer": options.Keys > 0,
		}
		// A queue's leader is the node that declares it.
		if _, err := senders[partition%len(senders)].QueueDeclare(name, true, false, false, false, arguments); err != nil {
			return nil, err
		}
		made.queues = append(made.queues, name)
	}
	if options.Receives() {
		prefetch := func(channel *amqp.Channel) error { return channel.Qos(unacknowledgedMax/options.Readers(), 0, false) }
		made.readers, err = channels(options, options.Readers(), prefetch)
	}
	return made, err
}

// channels opens new connections, each to the next of the servers, and spreads channels over them.
func channels(options goload.Options, count int, prepare func(*amqp.Channel) error) ([]*amqp.Channel, error) {
	connections := make([]*amqp.Connection, options.Connections)
	opened := make([]*amqp.Channel, count)
	var err error
	for number := range connections {
		if connections[number], err = dial(options, options.Server(number)); err != nil {
			return nil, err
		}
	}
	for number := range opened {
		if opened[number], err = connections[number%len(connections)].Channel(); err != nil {
			return nil, err
		}
		if err = prepare(opened[number]); err != nil {
			return nil, err
		}
	}
	return opened, nil
}

func dial(options goload.Options, server string) (*amqp.Connection, error) {
	tls, err := options.TLS()
	if err != nil {
		return nil, err
	}
	address := url.URL{Scheme: "amqp", User: url.UserPassword(options.User, options.Password), Host: server}
	if tls == nil {
		return amqp.Dial(address.String())
	}
	address.Scheme = "amqps"
	return amqp.DialTLS(address.String(), tls)
}

func (c *client) Send(connection, partition int, body []byte) error {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
	confirmation, err := c.senders[connection].PublishWithDeferredConfirm("", c.queues[partition], false, false, message)
	if err == nil && !confirmation.Wait() {
		return errors.New("the broker did not confirm a message")
	}
	return err
}

func (c *client) Receive(load *goload.Load) error {
	for number, channel := range c.readers {
		deliveries, err := channel.Consume(c.queues[number%len(c.queues)], "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		go read(buffered(deliveries), load)
	}
	return nil
}

// buffered makes the number of waiting deliveries visible: the client's own channel has no buffer.
func buffered(deliveries <-chan amqp.Delivery) <-chan amqp.Delivery {
	waiting := make(chan amqp.Delivery, acknowledgedTogetherMax)
	go func() {
		defer close(waiting)
		for delivery := range deliveries {
			waiting <- delivery
		}
	}()
	return waiting
}

func read(deliveries <-chan amqp.Delivery, load *goload.Load) {
	count := 0
	for delivery := range deliveries {
		load.Arrived(delivery.Body)
		if count++; count == acknowledgedTogetherMax || len(deliveries) == 0 {
			load.Acknowledged(count, delivery.Ack(true))
			count = 0
		}
	}
	load.Failed(errors.New("the broker closed a consumer's channel"))
}
