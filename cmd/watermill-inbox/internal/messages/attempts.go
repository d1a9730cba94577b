package messages

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// attemptJSON is the JSON form of a failed attempt.
type attemptJSON struct {
	Number int       `json:"number"`
	At     time.Time `json:"at"`
	Error  string    `json:"error"`
}

// attemptsJSON lists the last failed attempts of a message, newest first.
type attemptsJSON []attemptJSON

// attemptsReader is the inbox or the outbox.
type attemptsReader interface {
	Attempts(ctx context.Context, consumerOrTopic, messageID string) ([]inbox.Attempt, error)
}

// readAttempts returns the last failed attempts of a message.
func readAttempts(ctx context.Context, store attemptsReader, consumerOrTopic, messageID string) (attemptsJSON, error) {
	attempts, err := store.Attempts(ctx, consumerOrTopic, messageID)
	if err != nil {
		return nil, fmt.Errorf("read the errors of earlier attempts: %w", err)
	}

	var list attemptsJSON
	for _, a := range attempts {
		list = append(list, attemptJSON(a))
	}
	return list, nil
}

// write prints the number, time and error of each attempt as text, not as JSON.
func (list attemptsJSON) write(w io.Writer) {
	for _, a := range list {
		output.Multiline(w, fmt.Sprintf("attempt %d", a.Number), output.Time(a.At)+" "+a.Error)
	}
}
