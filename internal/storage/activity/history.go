package activity

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file keeps the errors of each message's last attempts, so that operators can see more than the latest one.
// The entries are written in the transaction that stores the failure. They are only informative, so a locked table
// must not fail or delay that transaction. A "box" is the inbox or the outbox.

const (
	maxErrorsPerMessage = 10
	// countsRetention is how long counts are kept. Each consumer's last active hour is never purged.
	countsRetention = 7 * 24 * time.Hour
	// defaultErrorRetention applies to errors if dead messages are kept indefinitely. Otherwise they
	// are purged after Retention.Dead.
	defaultErrorRetention = 30 * 24 * time.Hour
	// recordBackoff is how long no errors are recorded after a failed write, so that a
	// locked table does not slow down every failure.
	recordBackoff = 2 * time.Second
)

// History stores the errors of failed attempts in one box, and purges that box's errors and counts.
type History struct {
	box      storage.Box
	db       *sqlrun.Runner
	purgeSQL *sqlrun.Runner
	pace     *purge.Pacer              // spaces the chunks of a purge, where the database needs that
	failedAt atomic.Pointer[time.Time] // when a write last failed; see recordBackoff

	// beforeRecord is the statement that precedes a write, or [sqlrun.NoStatement]. On PostgreSQL, it fails
	// immediately if the table is locked, so that the caller's transaction does not wait.
	beforeRecord string
}

// NewHistory returns the history of box. It does not query the database.
func NewHistory(work *uow.UnitOfWork, box storage.Box) *History {
	db := sqlrun.New(work, "attempts.sql")
	return &History{
		box:          box,
		db:           db,
		purgeSQL:     sqlrun.New(work, purge.File),
		pace:         purge.NewPacer(work),
		beforeRecord: db.FirstAvailable("lock_attempts_table"),
	}
}

// Failure is a failed attempt of an inbox message.
type Failure struct {
	Consumer  string `json:"consumer"`
	MessageID string `json:"id"`
	Tenant    string `json:"tenant"`
	Error     string `json:"error"`
	Number    int    `json:"number"` // the attempt's number
}

// Record adds the failures that list returns, in the transaction of ctx, and reports whether it did. They must belong
// to different messages. list runs in the same savepoint as the write.
//
// Record returns only the errors that [History.tryInSavepoint] does not hide.
func (h *History) Record(ctx context.Context, list func(context.Context) ([]Failure, error)) (added bool, err error) {
	return h.tryInSavepoint(ctx, func(ctx context.Context) error {
		failures, err := list(ctx)
		if err != nil {
			return err
		}
		if len(failures) == 0 {
			return nil
		}

		return h.insertAndTrim(ctx, "insert_inbox_attempts", sqlrun.JSON(failures))
	})
}

// RecordRejections adds an entry for each of the outbox rows seqs. The statement copies the error from the row, so
// the transaction of ctx must already have stored the rejections. It returns the same errors as [History.Record].
func (h *History) RecordRejections(ctx context.Context, seqs []int64) error {
	_, err := h.tryInSavepoint(ctx, func(ctx context.Context) error {
		return h.insertAndTrim(ctx, "insert_outbox_attempts", sqlrun.JSON(seqs))
	})
	return err
}

// tryInSavepoint calls fn in a savepoint and reports whether it succeeded. It hides the error, unless a table or
// privilege is missing, or the database has rolled back the whole transaction, as MySQL does after a deadlock.
//
// Except for a missing table or privilege, a failure also starts the recordBackoff, during which tryInSavepoint
// returns false without calling fn.
func (h *History) tryInSavepoint(ctx context.Context, fn func(context.Context) error) (bool, error) {
	failedAt := h.failedAt.Load()
	if failedAt != nil && time.Since(*failedAt) < recordBackoff {
		return false, nil
	}

	err := h.db.Do(ctx, fn)
	if err == nil {
		return true, nil
	}
	if h.db.Work().Class(err) == dialect.Missing || dberror.IsPermissionDenied(err) {
		return false, err
	}

	// A serialization failure on PostgreSQL affects only this transaction, so it needs no backoff.
	needsBackoff := ctx.Err() == nil && dialect.Postgres.Classify(err) != dialect.Retryable
	if needsBackoff {
		now := time.Now()
		h.failedAt.Store(&now)
	}

	// ErrRollbackOnly means that the caller's transaction is lost. After any other error, only the savepoint was rolled
	// back, and the caller can commit without the entry.
	if errors.Is(err, uow.ErrRollbackOnly) {
		return false, err
	}

	return false, nil
}

// insertAndTrim runs a statement that adds entries, and then deletes all but the newest maxErrorsPerMessage entries of
// the affected messages. The statement takes args, followed by maxErrorsPerMessage.
func (h *History) insertAndTrim(ctx context.Context, statement string, args ...any) error {
	if _, err := h.db.Exec(ctx, h.beforeRecord); err != nil {
		return err
	}

	type message struct {
		Name string `json:"name"`
		ID   string `json:"id"`
	}

	scanMessage := func(scan sqlrun.Scan) (m message, err error) {
		err = scan(&m.Name, &m.ID)
		return m, err
	}

	// The statement returns the messages that may now have more than maxErrorsPerMessage entries.
	toTrim, err := sqlrun.All(ctx, h.db, statement, append(args, maxErrorsPerMessage), scanMessage)
	if err != nil {
		return err
	}
	if len(toTrim) == 0 {
		return nil
	}

	_, err = h.db.Exec(ctx, "trim_attempts", string(h.box), sqlrun.JSON(toTrim), maxErrorsPerMessage)
	return err
}

// Attempts returns the errors of a message, newest first. name is its consumer or topic, and field is
// what a validation error calls that argument.
func (h *History) Attempts(ctx context.Context, field, name, messageID string) ([]inbox.Attempt, error) {
	validate := func(label, value string) error {
		if value == "" {
			return fmt.Errorf("the %s is empty; pass the %s and the ID of the message", label, field)
		}
		if fault := inbox.TextFault(value, inbox.MaxID); fault != "" {
			return fmt.Errorf("the %s %s", label, fault)
		}
		return nil
	}

	if err := validate(field, name); err != nil {
		return nil, err
	}
	if err := validate("message ID", messageID); err != nil {
		return nil, err
	}

	args := []any{string(h.box), name, messageID, maxErrorsPerMessage}
	return sqlrun.Query(ctx, h.db, "list_attempts", args, func(scan sqlrun.Scan) (a inbox.Attempt, err error) {
		var at storage.Time
		err = scan(&a.Number, &at, &a.Error)
		a.At = at.UTC()
		return a, err
	})
}

// Purge deletes all expired counts and errors, in transactions of at most chunk rows. Errors are retained for
// errorRetention, or for defaultErrorRetention if that is not positive.
func (h *History) Purge(ctx context.Context, errorRetention time.Duration, chunk int) error {
	if errorRetention <= 0 {
		errorRetention = defaultErrorRetention
	}

	// Each chunk must commit separately, so leave any transaction that ctx carries.
	ctx = uow.Detach(ctx)

	// The counts have rows that cover a minute, for the chart of an hour, and rows that cover an hour, for the chart of a
	// day. purge_counts deletes only the rows that cover as many minutes as its last argument.
	return errors.Join(
		h.purgeTable(ctx, errorRetention, chunk, "purge_attempts"),
		h.purgeTable(ctx, countsRetention, chunk, "purge_counts", Hour.Minutes),
		h.purgeTable(ctx, countsRetention, chunk, "purge_counts", Day.Minutes),
	)
}

// purgeTable deletes the rows that are older than age, until a chunk has fewer than limit rows. Each chunk is a
// separate transaction at Read Committed. purgeTable runs statement, from purge.sql, with the box and args.
func (h *History) purgeTable(ctx context.Context, age time.Duration, limit int, statement string, args ...any) (err error) {
	c := &purge.Chunk{Retention: age, Limit: limit}

	// deleteChunk leaves its error in err, because h.pace.Do returns only whether another chunk follows.
	deleteChunk := func() (more bool) {
		var deleted int64
		err = h.purgeSQL.Do(ctx, func(ctx context.Context) (err error) {
			deleted, err = c.Delete(ctx, h.purgeSQL, statement, append([]any{string(h.box)}, args...)...)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return false
		}

		return deleted > 0 && deleted >= int64(limit)
	}

	// Each chunk starts at the position where the previous one ended, which c.Delete has stored in c.Next.
	for h.pace.Do(ctx, deleteChunk) {
		c.From = c.Next
	}

	return err
}
