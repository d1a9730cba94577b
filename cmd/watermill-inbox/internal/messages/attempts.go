package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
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

// readAttempts returns the last failed attempts of a message. It does not fail the command, because
// the other details of the message are still useful.
func readAttempts(
	ctx context.Context,
	app *cli.App,
	store attemptsReader,
	consumerOrTopic, messageID string,
) (list attemptsJSON) {
	attempts, err := store.Attempts(ctx, consumerOrTopic, messageID)

	// ErrUnsupported means that the optional table of attempts is unavailable, which needs no note.
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		app.Notef("The errors of earlier attempts could not be read: %v", err)
	}
	for _, a := range attempts {
		list = append(list, attemptJSON(a))
	}
	return list
}

// write prints the number, time and error of each attempt as text, not as JSON.
func (list attemptsJSON) write(w io.Writer) {
	for _, a := range list {
		output.Multiline(w, fmt.Sprintf("attempt %d", a.Number), output.Time(a.At)+" "+a.Error)
	}
}
