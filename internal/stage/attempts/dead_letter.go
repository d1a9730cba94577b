package attempts

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// DeadLetter returns the stage that publishes a failed message to a dead-letter topic and acks the delivery. It is
// Watermill's poison queue, plus a log line that identifies the message. It returns an error if topic is empty.
//
// It runs outside [failure.Interrupted] and [Retry], and inside [Stage], which counts the failure if the message
// cannot be published.
func DeadLetter(publisher message.Publisher, topic string, cfg inboxkey.Config) (message.HandlerMiddleware, error) {
	cfg.SetDefaults()

	// On SQS and SNS, CheckAWS fails a dead letter that the service would reject.
	keepError := func(err error) error { return err }
	publisher = broker.CheckAWS(publisher, cfg.Logger, keepError)

	publisher = printableReasonPublisher{publisher}
	publisher = recoveringPublisher{publisher}
	publisher = intakePublisher{publisher}

	poisonQueue, err := middleware.PoisonQueueWithFilter(publisher, topic, failure.BlamesMessage)
	if err != nil {
		return nil, err
	}

	logger := cfg.Logger.With(watermill.LogFields{"dead_letter_topic": topic})
	logFailure := logFailures(cfg, func(_ context.Context, _ watermill.LoggerAdapter, err error, fields watermill.LogFields) {
		logDeadLetterTopic.Log(logger, err, fields)
	})

	// The poison queue swallows the error once it has published the message, so the stages that need the error run
	// inside it.
	return func(next message.HandlerFunc) message.HandlerFunc {
		return poisonQueue(logFailure(reportFailureAndRestore(next)))
	}, nil
}

// reportFailureAndRestore records the delivery as failed, so that the outer stages do not take the ack of Watermill's
// poison queue for a success. If a middleware has changed the payload, for example by decompressing it,
// reportFailureAndRestore also restores the original message, so that a replay from the dead-letter topic is not
// decompressed twice.
func reportFailureAndRestore(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.OfMessage(msg)
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}

		// A pause is no failure. The delivery continues with this message after the pause, so msg stays unchanged.
		if d == nil || failure.IsPaused(err) {
			return produced, err
		}

		d.Conclude(delivery.Failed, err)
		if !bytes.Equal(msg.Payload, d.Original.Payload) {
			restoreOriginal(msg, d)
		}

		return produced, err
	}
}

// restoreOriginal undoes the changes to msg during its delivery d. It keeps Watermill's own metadata entries,
// such as those of DelayOnError.
func restoreOriginal(msg *message.Message, d *delivery.Delivery) {
	added := maps.Clone(msg.Metadata)
	maps.DeleteFunc(added, func(key, _ string) bool { return !strings.HasPrefix(key, "_watermill") })

	d.Original.Restore(msg)

	if msg.Metadata == nil {
		msg.Metadata = message.Metadata{}
	}
	maps.Copy(msg.Metadata, added)
}

// intakePublisher publishes the dead letter of a throttled message. An intake is a handler that has received the
// message from a broker, and has stored it for a throttled consumer. The stored message can have another UUID and
// topic. The dead letter gets the original UUID and topic back, so that a requeue sends it to the intake again.
type intakePublisher struct{ message.Publisher }

func (p intakePublisher) Publish(topic string, messages ...*message.Message) error {
	stored := delivery.StoredOf(messages[0]) // the poison queue publishes single messages
	if stored == nil || stored.Intake == nil {
		return p.Publisher.Publish(topic, messages...)
	}

	msg := messages[0].CopyWithContext()
	delivery.CopyOptions(msg, messages[0])
	msg.UUID = cmp.Or(string(stored.Intake.UUID), stored.Intake.MessageID, msg.UUID)
	msg.Metadata.Set(middleware.PoisonedTopicKey, cmp.Or(stored.Intake.Topic, stored.Topic))

	// The intake's inbox row would make it skip the requeued message as a duplicate. Return deletes that row before it
	// calls publish, and inserts it again if publish fails.
	publish := func() error { return p.Publisher.Publish(topic, msg) }
	if claim, ok := stored.Claim.(delivery.IntakeClaim); ok {
		return claim.Return(msg.Context(), publish)
	}

	return publish()
}

// printableReasonPublisher replaces control characters and an empty text in a dead letter's error, because SQS rejects
// both.
type printableReasonPublisher struct{ message.Publisher }

func (p printableReasonPublisher) Publish(topic string, messages ...*message.Message) error {
	printable := func(r rune) rune {
		if !broker.SQSAllows(r) {
			return '?'
		}
		return r
	}

	for _, msg := range messages {
		reason := cmp.Or(msg.Metadata.Get(middleware.ReasonForPoisonedKey), "unknown error")
		msg.Metadata.Set(middleware.ReasonForPoisonedKey, strings.Map(printable, reason))
	}

	return p.Publisher.Publish(topic, messages...)
}

// recoveringPublisher converts a panic of the publisher, such as a nil pointer dereference, into an error. A
// panic would bypass [Stage] and never be counted.
type recoveringPublisher struct{ message.Publisher }

func (r recoveringPublisher) Publish(topic string, messages ...*message.Message) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the publisher panicked: %v", p)
		}
	}()
	return r.Publisher.Publish(topic, messages...)
}
