package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// MaxErrorLength is the length, in bytes, at which a row's stored error text is truncated.
const MaxErrorLength = 2048

// Attempts returns the errors of a message's last 10 rejections, newest first. They are kept after
// the message is requeued, published or discarded, until [Store.Purge] deletes them.
func (s *Store) Attempts(ctx context.Context, topic, messageID string) ([]inbox.Attempt, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	// The history serves both boxes, so it takes the word, "topic" or "consumer", by which its validation errors refer
	// to the next argument.
	attempts, err := s.history.Attempts(ctx, "topic", topic, messageID)
	return attempts, wrap("read attempts", err)
}
