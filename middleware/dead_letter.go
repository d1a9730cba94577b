package middleware

import (
	"bytes"
	"fmt"
	"maps"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// DeadLetter publishes a message whose delivery has failed to a topic, and acknowledges the delivery: Watermill's poison queue for the errors of
// [ShouldDeadLetter], with a log line that names the message, which that does not write. It belongs outside of [Interrupted] and the retries,
// and inside of [Attempts], which counts what could not be published. The error is that of an empty topic.
func DeadLetter(publisher message.Publisher, topic string, cfg InboxConfig) (message.HandlerMiddleware, error) {
	cfg.setDefaults()
	publish, err := middleware.PoisonQueueWithFilter(recovering{publisher}, topic, ShouldDeadLetter)
	if err != nil {
		return nil, err
	}
	logger := cfg.Logger.With(watermill.LogFields{"dead_letter_topic": topic})
	say := logFailures(cfg, logger.Error, "Message failed for good and goes to the dead-letter topic; replay it from there once it is fixed")
	return func(next message.HandlerFunc) message.HandlerFunc { return publish(say(asReceived(next))) }, nil
}

// asReceived reports a failure, which the poison queue turns into an ack. It also restores a message whose payload was
// decoded in place, because a message that is sent again from the topic is decoded again.
func asReceived(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.Of(msg)
		produced, err := next(msg)
		if err != nil && d != nil {
			d.Report(delivery.Failed, err)
			if !bytes.Equal(msg.Payload, d.Original.Payload) {
				added := maps.Clone(msg.Metadata) // Watermill's own entries, such as those of DelayOnError, stay
				maps.DeleteFunc(added, func(key, _ string) bool { return !strings.HasPrefix(key, "_watermill") })
				d.Original.Restore(msg)
				if msg.Metadata == nil {
					msg.Metadata = message.Metadata{}
				}
				maps.Copy(msg.Metadata, added)
			}
		}
		return produced, err
	}
}

// recovering makes an error of a panic of the publisher, such as a nil pointer's: it must not pass by what counts.
type recovering struct{ message.Publisher }

func (r recovering) Publish(topic string, messages ...*message.Message) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the publisher panicked: %v", p)
		}
	}()
	return r.Publisher.Publish(topic, messages...)
}
