package outboxstore

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// checkPublisher logs the unsafe settings of publisher, which may be nil, and rejects those that are not accepted. It
// attaches AcceptWarnings to c.Logger.
//
// A router's policy records the rejections instead, so that Run can list them with those of its handlers.
func (c *ForwarderConfig) checkPublisher(publisher message.Publisher) error {
	if err := logline.ValidateEventNames("outboxstore: ForwarderConfig.AcceptWarnings", c.AcceptWarnings); err != nil {
		return err
	}

	policy := logline.PolicyOf(c.Logger)
	inRouter := policy != nil
	if !inRouter {
		policy = new(logline.Policy)
	}
	c.Logger = policy.Accepting(logline.EventNames(c.AcceptWarnings)).Attach(c.Logger)

	for _, warning := range broker.PublisherWarnings(publisher) {
		warning.Log(c.Logger, watermill.LogFields{"publisher": "outbox"})
	}
	if inRouter {
		return nil
	}

	if rejected := policy.EndStartup(); rejected != nil {
		return fmt.Errorf("outboxstore: the publisher is unsafe. Fix each problem, or accept it in ForwarderConfig.\n\n%w", rejected)
	}
	return nil
}
