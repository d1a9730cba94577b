package operator

import (
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Operator lists, finds and changes dead and retrying messages.
type Operator struct {
	db        *sqlrun.Runner
	records   *record.Table
	dedup     *dedup.Table
	facts     *facts.Reader
	listeners *wakeup.Listeners
	retries   *retries.Transitions
	states    *msgstate.Reader // tells Find why a message is not running
}

// Parts are the components on which an [Operator] builds.
type Parts struct {
	Records   *record.Table
	Dedup     *dedup.Table
	Facts     *facts.Reader
	Listeners *wakeup.Listeners
	Retries   *retries.Transitions
}

// New returns an [Operator] that loads its statements from files.
func New(files *sqlrun.Loader, parts Parts) *Operator {
	db := files.Load("inbox_operator.sql")
	return &Operator{
		db:        db,
		records:   parts.Records,
		dedup:     parts.Dedup,
		facts:     parts.Facts,
		listeners: parts.Listeners,
		retries:   parts.Retries,
		states:    msgstate.NewReader(db.Work(), storage.Inbox),
	}
}
