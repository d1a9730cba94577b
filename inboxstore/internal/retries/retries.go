package retries

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/hookrecord"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/leases"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Transitions changes the states of unprocessed messages; see the package documentation.
type Transitions struct {
	db        *sqlrun.Runner
	records   *record.Table
	dedup     *dedup.Table
	facts     *facts.Reader
	hooks     *hookrecord.Table
	leases    *leases.Table
	failures  *failures.Table
	intakes   *intake.Rows
	listeners *wakeup.Listeners

	postponements *groupcommit.Writer[*postponement]
	counts        *groupcommit.Writer[*failures.Failure] // the writes of Fail

	lockWait          time.Duration
	fenceBuryInboxRow string // deletes the inbox row, in a dialect whose mark_claimed_dead does not
}

// Parts are the components on which the transitions build.
type Parts struct {
	Records   *record.Table
	Dedup     *dedup.Table
	Facts     *facts.Reader
	Hooks     *hookrecord.Table
	Leases    *leases.Table
	Failures  *failures.Table
	Intakes   *intake.Rows
	Listeners *wakeup.Listeners
	Groups    *groupcommit.Database

	LockWait time.Duration // how long a transition waits for the lock of a row
}

// New returns [Transitions] that load their statements from files.
func New(files *sqlrun.Loader, parts Parts) *Transitions {
	db := files.Load("inbox_retries.sql")
	s := &Transitions{
		db:                db,
		records:           parts.Records,
		dedup:             parts.Dedup,
		facts:             parts.Facts,
		hooks:             parts.Hooks,
		leases:            parts.Leases,
		failures:          parts.Failures,
		intakes:           parts.Intakes,
		listeners:         parts.Listeners,
		lockWait:          parts.LockWait,
		fenceBuryInboxRow: db.FirstAvailable("delete_inbox_row_of_dead"),
	}

	s.postponements = groupcommit.NewWriter(parts.Groups, groupcommit.Kind[*postponement]{Message: (*postponement).message, Write: s.postponeAll})
	s.counts = groupcommit.NewWriter(parts.Groups, groupcommit.Kind[*failures.Failure]{Message: messageOf, Write: s.countAll})

	return s
}

// ReadCopy returns the retrying or dead message with the key's ID, or the zero value. It reads in a separate
// transaction.
//
// The stages compare a new delivery with this stored form to decide whether both are the same message.
func (s *Transitions) ReadCopy(ctx context.Context, key inbox.Key) (c ident.Copy, err error) {
	err = s.db.InNewTx(ctx, func(ctx context.Context) error {
		known, err := s.records.ReadRetryingOrDead(ctx, &record.Record{Queue: rowformat.RetryQueue(key.Consumer), Key: key})
		if known != nil {
			c = known.AsCopy()
		}
		return err
	})
	return c, err
}
