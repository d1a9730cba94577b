package messages

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/uow"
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
	UnitOfWork() *uow.UnitOfWork
}

// readAttempts returns the last failed attempts of a message. It fails only for a missing table or privilege. After
// any other error, as for a row with an invalid ID, it prints a note, because the message's other details are useful.
func readAttempts(
	ctx context.Context,
	app *cli.App,
	store attemptsReader,
	consumerOrTopic, messageID string,
) (attemptsJSON, error) {
	attempts, err := store.Attempts(ctx, consumerOrTopic, messageID)
	if store.UnitOfWork().Class(err) == dialect.Missing || dberror.IsPermissionDenied(err) {
		return nil, err
	}
	if err != nil {
		app.Notef("The errors of earlier attempts could not be read: %v", err)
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
		render.Multiline(w, fmt.Sprintf("attempt %d", a.Number), render.Time(a.At)+" "+a.Error)
	}
}
