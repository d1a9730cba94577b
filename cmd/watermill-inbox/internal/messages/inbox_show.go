package messages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

func inboxShowCommand(app *cli.App) *cobra.Command {
	var payload bool

	cmd := &cobra.Command{
		Use:   "show NUMBER",
		Short: "Show the details of an inbox message",
		Args:  requireOneNumber,
		Long: `Show the details of a stored inbox message in any state, such as its metadata and last error. To get
its NUMBER, run "inbox list" or "find ID". The original version of an edited message has its own
number.` + rawHelp,
	}

	cmd.Flags().BoolVar(&payload, "payload", false, "include the payload")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			return showInboxMessage(ctx, app, db, seqs[0], payload)
		})
	}

	return withRawFlags(app, cmd, inboxBox)
}

// storedJSON is the output of "inbox show" for a message that is not dead, waiting or edited.
type storedJSON struct {
	Seq       int64  `json:"seq"`
	State     string `json:"state"`      // as in the output of find
	StateName string `json:"state_name"` // the state as text output names it
	Consumer  string `json:"consumer"`
	messageJSON
	Attempts   int        `json:"attempts"`
	LastError  string     `json:"last_error"`
	At         *time.Time `json:"at,omitempty"` // as in the output of find
	LeaseUntil *time.Time `json:"lease_until,omitempty"`
}

// showInboxMessage prints the inbox message with the number seq, in the state that find reports for it. payload is the
// value of --payload.
func showInboxMessage(ctx context.Context, app *cli.App, db *database.DB, seq int64, payload bool) error {
	m, err := readInboxMessage(ctx, db, seq, payload)
	if errors.Is(err, operator.ErrNotFound) {
		return reportNotFound(app, seq)
	}
	if err != nil {
		return fmt.Errorf("read message %d: %w", seq, err)
	}

	// Attempts are looked up by consumer and ID, which both versions of an edited message share. They belong to the
	// new version.
	if m.finding.State != inbox.StateEdited {
		m.content.AttemptErrors, err = readAttempts(ctx, app, db.Inbox, m.finding.Consumer, m.content.MessageID)
		if err != nil {
			return err
		}
	}

	return app.Print(m.toJSON(), m.write)
}

// inboxMessage is what "inbox show" has read about a message.
type inboxMessage struct {
	finding inbox.Finding
	content messageJSON
	// attempts and lastError are those of the row. The finding of a processed message has neither.
	attempts  int
	lastError string
	// waiting is the row of a message that the list "waiting" includes, and otherwise nil.
	waiting *inboxstore.WaitingRow
}

// readInboxMessage reads the message with the number seq. It returns operator.ErrNotFound if there is none.
func readInboxMessage(ctx context.Context, db *database.DB, seq int64, payload bool) (inboxMessage, error) {
	box := inboxBox.open(db)
	stored, err := box.Read(ctx, seq, payload)
	if err != nil {
		return inboxMessage{}, err
	}

	finding, err := box.Finding(ctx, seq)
	if err != nil {
		return inboxMessage{}, err
	}

	m := inboxMessage{finding: finding, attempts: stored.Attempts, lastError: stored.LastError}
	if finding.State == inbox.StateEdited {
		m.lastError = finding.LastError // the column starts with the editor's name
	}

	include := messageParts{metadata: true, payload: payload && !stored.IsPurged()}
	m.content = newMessageJSON(stored.Envelope(), include)
	m.content.Erased = stored.Erased
	m.content.Purged = stored.IsPurged()

	// Only the store's row has the time of the last failure. A dead or finished message cannot be waiting.
	mayBeWaiting := slices.Contains([]inbox.State{inbox.StateAccepted, inbox.StateWaiting, inbox.StateRunning}, finding.State)
	if !mayBeWaiting {
		return m, nil
	}

	waiting, err := db.Inbox.ReadWaiting(ctx, seq)
	if errors.Is(err, inboxstore.ErrNoRow) {
		return m, nil
	}
	if err != nil {
		return inboxMessage{}, err
	}

	m.waiting = &waiting
	return m, nil
}

// toJSON returns the object that the message's list also has, if that is the list of dead or waiting messages.
func (m inboxMessage) toJSON() any {
	f := m.finding
	switch {
	case m.waiting != nil:
		j := newWaitingJSON(*m.waiting, messageParts{})
		j.messageJSON = m.content
		return j

	case f.State == inbox.StateDead:
		return deadJSON{
			Seq:         f.Seq,
			State:       stateDead,
			Consumer:    f.Consumer,
			messageJSON: m.content,
			Attempts:    m.attempts,
			LastError:   m.lastError,
			DiedAt:      render.JSONTime(f.At),
			outcomeJSON: outcomeOf(f),
		}

	case f.State == inbox.StateEdited:
		return editedJSON{
			Seq:         f.Seq,
			State:       stateEdited,
			Consumer:    f.Consumer,
			messageJSON: m.content,
			Attempts:    m.attempts,
			LastError:   m.lastError,
			EditedAt:    render.JSONTime(f.At),
			By:          f.By,
		}
	}

	return storedJSON{
		Seq:         f.Seq,
		State:       string(f.State),
		StateName:   f.StateName(),
		Consumer:    f.Consumer,
		messageJSON: m.content,
		Attempts:    m.attempts,
		LastError:   m.lastError,
		At:          render.JSONTime(f.At),
		LeaseUntil:  render.JSONTime(f.Until),
	}
}

// write prints one field per line.
func (m inboxMessage) write(w io.Writer) {
	f := m.finding
	render.Field(w, "number", f.Seq)
	render.Field(w, "state", f.StateName())
	for _, risk := range outcomeOf(f).risks() {
		render.Field(w, "outcome", string(risk)+". "+risk.Explanation())
	}

	render.Field(w, "consumer", f.Consumer)
	m.content.write(w)
	render.Field(w, "attempts", m.attempts)

	label, at := inboxTimestamp(f)
	render.Field(w, label, render.Time(at))
	render.Field(w, "edited by", f.By)

	m.content.AttemptErrors.write(w)
	if m.waiting != nil {
		render.Multiline(w, "last error", withoutPlaceholder(m.lastError))
	} else {
		render.Multiline(w, "last error", msgstate.DisplayError(m.lastError))
	}

	m.content.writePayload(w)
}

// inboxTimestamp returns the timestamp to display for a message, with a label such as "died at".
func inboxTimestamp(f inbox.Finding) (label string, at time.Time) {
	switch f.State {
	case inbox.StateRunning:
		return "leased until", f.Until
	case inbox.StateHandled:
		return "processed at", f.At
	case inbox.StateCanceled:
		return "canceled at", f.At
	case inbox.StateDead:
		return "died at", f.At
	case inbox.StateEdited:
		return "edited at", f.At
	}

	return "due at", f.At
}
