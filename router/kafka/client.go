package kafka

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file holds what the publisher and the subscriber share in their use of the franz-go client.

// ErrClosed is returned by a publisher or subscriber that has been closed.
var ErrClosed = errors.New("kafka: closed")

// validateBrokers returns an error unless brokers is a list of single addresses. It rejects the characters that show
// a list or a URL in one element. The error omits the address, because a URL can contain a password.
func validateBrokers(brokers []string) error {
	if len(brokers) == 0 {
		return errors.New("kafka: Brokers is empty; set it to at least one address of the form host:port")
	}

	for i, address := range brokers {
		address = strings.TrimSpace(address)
		if address == "" || strings.ContainsAny(address, ",/@ ") {
			return fmt.Errorf("kafka: Brokers[%d] is not of the form host:port; give one address per element, and set TLS and SASL in Options", i)
		}
	}

	return nil
}

// validateTopic returns an error unless Kafka allows the topic's name.
func validateTopic(topic string) error {
	const (
		allowed   = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
		maxLength = 249
	)

	// TrimLeft stops at the first character that is not allowed, so it leaves nothing of a valid name.
	hasOtherCharacters := strings.TrimLeft(topic, allowed) != ""
	if topic == "" || len(topic) > maxLength || hasOtherCharacters {
		return errors.New("a topic name must consist of 1 to 249 ASCII letters, digits, dots, underscores and hyphens")
	}

	return nil
}

// metadataMaxAge is how long a client can miss new partitions.
const metadataMaxAge = 30 * time.Second

// defaultOptions returns the options that the publisher and the subscriber share.
func defaultOptions(brokers []string) []kgo.Opt {
	seeds := make([]string, len(brokers))
	for i, address := range brokers {
		seeds[i] = strings.TrimSpace(address)
	}
	return []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID("watermill")}
}

const (
	// firstBrokerWait is how long requestFromAnyBroker waits for one broker before it asks all others.
	firstBrokerWait = 250 * time.Millisecond
	// brokerRequestTimeout limits each request of requestFromAnyBroker.
	brokerRequestTimeout = 30 * time.Second
)

// requestFromAnyBroker sends a metadata request, and returns the first response and the index of its sender in brokers,
// which must not be empty. If all brokers fail, it returns the first error.
//
// The client's own Request method tries one broker after another, so a single broker that hangs would use up the
// timeout and look like an outage. requestFromAnyBroker asks the other brokers concurrently instead.
func requestFromAnyBroker(
	ctx context.Context,
	brokers []*kgo.Broker,
	request kmsg.MetadataRequest,
) (_ *kmsg.MetadataResponse, sender int, err error) {
	type result struct {
		response kmsg.Response
		sender   int
		err      error
	}

	results := make(chan result, len(brokers))
	ask := func(i int) {
		// A slow request outlives the call, because canceling it would close a shared connection.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), brokerRequestTimeout)
		defer cancel()

		own := request // a copy, because the client sets the request's version
		response, err := brokers[i].Request(ctx, &own)
		results <- result{response: response, sender: i, err: err}
	}

	// Ask one random broker. Ask all others only if it is slow or fails.
	order := rand.Perm(len(brokers))
	go ask(order[0])

	askOthers := sync.OnceFunc(func() {
		for _, i := range order[1:] {
			go ask(i)
		}
	})
	timer := time.AfterFunc(firstBrokerWait, askOthers)
	defer timer.Stop()

	var firstErr error
	for range brokers {
		select {
		case r := <-results:
			if r.err == nil {
				return r.response.(*kmsg.MetadataResponse), r.sender, nil
			}

			if firstErr == nil {
				firstErr = r.err
			}
			askOthers()

		case <-ctx.Done():
			if firstErr != nil {
				return nil, 0, firstErr
			}
			return nil, 0, ctx.Err()
		}
	}

	return nil, 0, firstErr
}

// allBrokers returns the brokers that the client has discovered, and its seeds, which are the configured addresses.
// The seeds are included, because the discovered brokers may have moved to other addresses.
func allBrokers(client *kgo.Client) []*kgo.Broker {
	return append(client.DiscoveredBrokers(), client.SeedBrokers()...)
}

// clusterMetadataRequest requests only the cluster's metadata. A nil list would request all topics.
func clusterMetadataRequest() kmsg.MetadataRequest {
	return kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
}
