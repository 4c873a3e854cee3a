package main

import (
	"context"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// How long a worker waits for a message.
const waitTimeout = 5 * time.Second

// Runs workers that each push a message, take one and acknowledge it, on one of several quorum
// queues. The server confirms each push, but does not reply to acknowledgements.
func work(o options) (figures, error) {
	var workers []func() error
	for number := range o.connections {
		connection, err := amqp.Dial("amqp://" + o.member(number))
		if err != nil {
			return figures{}, err
		}
		channel, err := connection.Channel()
		if err != nil {
			return figures{}, err
		}
		act, err := worker(channel, fmt.Sprintf("work-%d-%d", o.queues, number%o.queues), o.payload())
		if err != nil {
			return figures{}, err
		}
		workers = append(workers, act)
	}
	return measure(workers, o.time), nil
}

func worker(channel *amqp.Channel, queue string, payload []byte) (func() error, error) {
	arguments := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-quorum-initial-group-size": 3}
	if _, err := channel.QueueDeclare(queue, true, false, false, false, arguments); err != nil {
		return nil, err
	}
	if err := channel.Confirm(false); err != nil {
		return nil, err
	}
	if err := channel.Qos(1, 0, false); err != nil {
		return nil, err
	}
	messages, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: payload}
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		confirmation, err := channel.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false, message)
		if err != nil {
			return err
		}
		if good, err := confirmation.WaitContext(ctx); err != nil || !good {
			return fmt.Errorf("a message is not confirmed: %v", err)
		}
		select {
		case taken := <-messages:
			return taken.Ack(false)
		case <-ctx.Done():
			return fmt.Errorf("no message came")
		}
	}, nil
}
