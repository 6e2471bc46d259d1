// Sends a record through a container of the image in the first argument, and prints its log.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, image string) (err error) {
	container, err := kafka.Run(ctx, image)
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	if err := roundTrip(ctx, brokers[0]); err != nil {
		return err
	}
	logs, err := container.Logs(ctx)
	if err != nil {
		return err
	}
	_, err = io.Copy(os.Stdout, logs)
	return err
}

func roundTrip(ctx context.Context, broker string) error {
	leader, err := kafkago.DialLeader(ctx, "tcp", broker, "orders", 0)
	if err != nil {
		return err
	}
	defer leader.Close()
	if _, err := leader.WriteMessages(kafkago.Message{Value: []byte("tea")}); err != nil {
		return err
	}
	record, err := leader.ReadMessage(1 << 20)
	if err == nil && string(record.Value) != "tea" {
		return fmt.Errorf("read %q", record.Value)
	}
	return err
}
