package services

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// pingKafka succeeds if one of the addresses belongs to a cluster with an active broker.
func pingKafka(ctx context.Context, addresses string) (failures error) {
	for address := range strings.SplitSeq(addresses, ",") {
		brokers, err := countKafkaBrokers(ctx, strings.TrimSpace(address))
		if err == nil && brokers > 0 {
			return nil
		}
		if err == nil {
			err = fmt.Errorf("%s knows no active broker", address)
		}

		failures = errors.Join(failures, err)
	}

	return failures
}

// countKafkaBrokers returns the number of active brokers that a node knows.
// It encodes the Metadata request itself, so that the library's module requires no Kafka client.
func countKafkaBrokers(ctx context.Context, address string) (int, error) {
	connection, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", address)
	if err != nil {
		return 0, err
	}
	defer func() { _ = connection.Close() }()

	if err := connection.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return 0, err
	}

	request := struct {
		Size           int32
		Key, Version   int16
		Correlation    int32
		ClientIDLength int16
		Topics         int32
		CreateTopics   bool
	}{Key: 3, Version: 4, Correlation: 1}

	request.Size = int32(binary.Size(request) - 4)
	if err := binary.Write(connection, binary.BigEndian, request); err != nil {
		return 0, err
	}

	var response struct{ Size, Correlation, Throttle, Brokers int32 }
	err = binary.Read(connection, binary.BigEndian, &response)
	if err == nil && response.Correlation != request.Correlation {
		err = errors.New("unexpected response")
	}
	if err != nil {
		return 0, fmt.Errorf("%s does not answer as a Kafka broker without TLS or SASL: %w", address, err)
	}

	return int(response.Brokers), nil
}
