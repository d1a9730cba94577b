package retries

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/hookrecord"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/leases"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Transitions owns the state transitions of unprocessed messages.
// A transition updates the message's row in inbox_stored, or creates it:
//
//	Postpone  delivered -> retrying
//	Behind    delivered -> blocked behind an earlier message with the same ordering key
//	Bury      delivered -> dead
//	GiveUp    retrying, blocked, or running with an expired lease -> dead
//	replay    dead -> pending, last in its ordering key
//
// A message that Accept stored stays in its consumer's queue. Its inbox row (the deduplication
// record) reserves its ID and idempotency key until the message is dead. A message from a broker is
// stored in the retry queue and has no inbox row. It is deduplicated on delivery, exactly like a
// redelivery.
//
// The state columns hold these values. In inbox_messages, a stands for accepted, l for leased and p for processed. In
// the retry queue, the consumer column has the suffix that [rowformat.RetryQueue] adds.
//
//	message                                   inbox_messages  inbox_stored
//	accepted: pending, scheduled or retrying  a               accepted
//	accepted: running                         a               leased
//	accepted: processed                       p               processed
//	broker: running in leased mode            l               no row
//	broker: in the retry queue                no row          accepted, or leased while it runs
//	broker: processed                         p               no row
//	dead                                      no row          dead
//	canceled                                  p               canceled
//
// A delivery from the inbox can change its row only while it holds the lease. If a delivery from the broker fails and
// replaces the message, that lease is revoked. If the broker has only redelivered the stored message unchanged, the row
// retains its lease, failure count and due time.
//
// A retry becomes redundant when another delivery processes the message, or when a concurrent
// Accept takes its ID. A redundant retry is not listed, does not block its ordering key, and is
// deleted when it is due. If that delivery or Accept was a different message, the retry is still delivered, and ends as
// a "reused-" dead letter.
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

	failOptions       []uow.Option // of Fail's transaction
	fenceBuryInboxRow string       // deletes the inbox row, in a dialect whose mark_claimed_dead does not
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
}

// New returns the transitions.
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
		fenceBuryInboxRow: db.FirstAvailable("delete_inbox_row_of_dead"),
	}

	// At Serializable, PostgreSQL would abort concurrent failures of different messages because each
	// reads and writes the history. Fail needs only row locks.
	if db.Work().Dialect().Name == dialect.Postgres.Name {
		s.failOptions = []uow.Option{uow.At(sql.LevelReadCommitted)}
	}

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
