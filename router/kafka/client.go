package kafka

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ErrClosed is returned by a publisher or subscriber that has been closed.
var ErrClosed = errors.New("kafka: closed")

// validateBrokers returns an error unless brokers is a list of addresses. The error omits the
// address, because a URL can contain a password.
func validateBrokers(brokers []string) error {
	if len(brokers) == 0 {
		return errors.New("kafka: Brokers is empty; set it to at least one address of the form host:port")
	}
	for i, address := range brokers {
		if address = strings.TrimSpace(address); address == "" || strings.ContainsAny(address, ",/@ ") {
			return fmt.Errorf("kafka: Brokers[%d] is not of the form host:port; give one address per element, and set TLS and SASL in Options", i)
		}
	}
	return nil
}

func validateTopic(topic string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	if topic == "" || len(topic) > 249 || strings.TrimLeft(topic, allowed) != "" {
		return errors.New("a topic name must consist of 1 to 249 ASCII letters, digits, dots, underscores and hyphens")
	}
	return nil
}

// defaultOptions returns the options that the publisher and the subscriber share. Like watermill-kafka,
// both let the broker create a missing topic if its configuration allows that.
func defaultOptions(brokers []string) []kgo.Opt {
	seeds := make([]string, len(brokers))
	for i, address := range brokers {
		seeds[i] = strings.TrimSpace(address)
	}
	return []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID("watermill"), kgo.AllowAutoTopicCreation()}
}
