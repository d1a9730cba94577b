package inboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// operatorFiles lists the SQL files of Cancel, Reschedule, Erase and ForgetProcessed, and of missing digests.
var operatorFiles = []string{"inbox_cancel.sql", "inbox_erase.sql", "inbox_forget.sql", "digests.sql"}

// sqlOperator lists, finds and changes dead and retrying messages.
type sqlOperator struct {
	db        *sqlrun.Runner
	records   *storedTable
	dedup     *sqlDedup
	facts     *sqlFacts
	listeners *listeners
	retries   *sqlRetries
	states    *msgstate.Reader // tells Find why a message is not running
}

// operatorParts are the components on which a [sqlOperator] builds.
type operatorParts struct {
	Records   *storedTable
	Dedup     *sqlDedup
	Facts     *sqlFacts
	Listeners *listeners
	Retries   *sqlRetries
}

// newSQLOperator returns the operator whose statements db runs.
func newSQLOperator(db *sqlrun.Runner, parts operatorParts) *sqlOperator {
	return &sqlOperator{
		db:        db,
		records:   parts.Records,
		dedup:     parts.Dedup,
		facts:     parts.Facts,
		listeners: parts.Listeners,
		retries:   parts.Retries,
		states:    msgstate.NewReader(db.Work(), storage.Inbox),
	}
}
