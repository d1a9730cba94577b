package messages

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// controlStore lists the operator controls that the inbox and the outbox share.
type controlStore interface {
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
	Pause(ctx context.Context, p inbox.Pause) (changed bool, err error)
	Resume(ctx context.Context, name string) (changed bool, err error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
	Cancel(ctx context.Context, name, messageID string) (inbox.ChangeResult, error)
	Reschedule(ctx context.Context, name, messageID string, due time.Time) (inbox.ChangeResult, error)
	erasure.Store
}

// messageBox describes a box, which is the inbox or the outbox, to the commands that work on both: pause, resume,
// cancel, reschedule and erase.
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
	// targetOfNumber returns the target for a message number. Its messageID is empty if there is no such row.
	targetOfNumber func(ctx context.Context, db *database.DB, seq int64) (amendmentTarget, error)
}

var inboxBox = messageBox{
	name:           "inbox",
	nameKind:       "consumer",
	exampleName:    "billing",
	store:          func(db *database.DB) controlStore { return db.Inbox },
	listNames:      (*database.DB).Consumers,
	nameProblem:    rowformat.ConsumerProblem,
	targetOfNumber: identifyInboxRow,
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
	targetOfNumber: identifyOutboxRow,
}

// identifyInboxRow translates a message number into the consumer and message ID that Cancel and Reschedule take. If
// there is no such row, readStoredRow returns a zero row, so the target's messageID is empty.
func identifyInboxRow(ctx context.Context, db *database.DB, seq int64) (amendmentTarget, error) {
	row, err := readStoredRow(ctx, db, seq)
	if err != nil {
		return amendmentTarget{seq: seq}, err
	}

	// Queue is the consumer's name, possibly with a suffix. Consumer removes the suffix of a retry queue, and
	// OriginalOwner removes the suffix that an edit gives to the saved original version. That version is always stored
	// as processed.
	consumer, hasSuffix := rowformat.OriginalOwner(rowformat.Consumer(row.Queue))
	isOriginal := hasSuffix && row.State == "processed"

	displaced, err := displacedAmong(ctx, db, seq)
	if err != nil {
		return amendmentTarget{seq: seq}, err
	}

	return amendmentTarget{
		seq:               seq,
		isDisplaced:       displaced[seq],
		consumerOrTopic:   consumer,
		messageID:         row.MessageID,
		isOriginalVersion: isOriginal,
	}, nil
}

// identifyOutboxRow is like identifyInboxRow for a topic and message ID. It lists the first row from seq on, because
// Read would load the payload. That row has another number if seq does not exist.
func identifyOutboxRow(ctx context.Context, db *database.DB, seq int64) (amendmentTarget, error) {
	rows, err := db.Outbox.List(ctx, outboxstore.Filter{After: seq - 1, Limit: 1})
	if err != nil {
		return amendmentTarget{seq: seq}, err
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return amendmentTarget{seq: seq}, nil
	}

	// Only the topic and the ID are needed. newMessageJSON leaves the ID empty if the row could not be decoded.
	m := newMessageJSON(rows[0].Envelope, messageParts{})
	return amendmentTarget{
		seq:               seq,
		consumerOrTopic:   m.Topic,
		messageID:         m.MessageID,
		isOriginalVersion: rows[0].State == outboxstore.Edited,
	}, nil
}
