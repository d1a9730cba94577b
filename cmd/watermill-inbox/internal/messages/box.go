package messages

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// controlStore lists the operator controls that the inbox and the outbox share.
type controlStore interface {
	Pause(ctx context.Context, p inbox.Pause) (changed bool, err error)
	Resume(ctx context.Context, name string) (changed bool, err error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
	Cancel(ctx context.Context, name, messageID string) (inbox.ChangeResult, error)
	Reschedule(ctx context.Context, name, messageID string, due time.Time) (inbox.ChangeResult, error)
}

// messageBox describes a box, which is the inbox or the outbox, to the commands that work on both: the bulk
// changes, pause, resume, cancel and reschedule.
type messageBox struct {
	name string // "inbox" or "outbox"
	// nameKind is what the box groups its messages by: "consumer" or "topic". It is the word in texts for the user,
	// and also the name of the flag that takes such a name.
	nameKind       string
	exampleName    string // a consumer or topic for the help
	allowsPrefixes bool   // whether a pause that ends in * matches a prefix
	store          func(*database.DB) controlStore
	// listNames returns the consumers or topics that have rows; see [database.DB.Consumers].
	listNames func(db *database.DB, ctx context.Context, wanted string) ([]string, error)
	// nameProblem describes what is wrong with the name of a pause, or returns "".
	nameProblem func(name string) string
	// open returns the box for package operator, which reads, selects and changes the messages.
	open func(*database.DB) *operator.Box
	// addFilterFlags defines the filter flags of a list or a bulk change.
	addFilterFlags func(*cobra.Command) func() operator.Filter
}

var inboxBox = messageBox{
	name:           "inbox",
	nameKind:       "consumer",
	exampleName:    "billing",
	store:          func(db *database.DB) controlStore { return db.Inbox },
	listNames:      (*database.DB).Consumers,
	nameProblem:    rowformat.ConsumerProblem,
	open:           func(db *database.DB) *operator.Box { return operator.NewInbox(db.Inbox) },
	addFilterFlags: addInboxFilterFlags,
}

// outboxBox describes the outbox. The name of its pause is a topic pattern, so nameProblem builds a topic filter only
// to get that filter's validation error.
var outboxBox = messageBox{
	name:           "outbox",
	nameKind:       "topic",
	exampleName:    "orders",
	allowsPrefixes: true,
	store:          func(db *database.DB) controlStore { return db.Outbox },
	listNames:      (*database.DB).Topics,
	nameProblem:    func(name string) string { return storage.ExceptTopics(name).Problem() },
	open:           func(db *database.DB) *operator.Box { return operator.NewOutbox(db.Outbox) },
	addFilterFlags: addOutboxFilterFlags,
}
