package outboxstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ClaimRequest asks for rows to publish.
type ClaimRequest struct {
	// Owner names the forwarder, for people who look at the table. Required, at most [MaxText] bytes.
	Owner string
	// Limit is how many rows are leased at most. At least 1.
	Limit int
	// Lease is how long they are leased, by the database's clock. At least 1 ms.
	Lease time.Duration
	// PerKey is how many rows of one ordering key are leased at most. Default: Limit.
	PerKey int
	// MaxBytes limits the total size of payloads and metadata. The row that reaches the limit is the last one
	// leased, so a larger message is still claimed. A dialect without the statement claim_bounded ignores it.
	// Default: no limit.
	MaxBytes int64
}

func (r *ClaimRequest) validate() error {
	if r.PerKey == 0 {
		r.PerKey = r.Limit
	}
	if r.MaxBytes == 0 {
		r.MaxBytes = math.MaxInt64
	}
	var errs []error
	if r.MaxBytes < 0 {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.MaxBytes is %d; use at least 1, or 0 for no limit", r.MaxBytes))
	}
	if r.Owner == "" || len(r.Owner) > MaxText {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Owner has %d bytes; use 1 to %d", len(r.Owner), MaxText))
	}
	if r.Limit < 1 || r.PerKey < 1 {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Limit is %d and PerKey %d; use at least 1", r.Limit, r.PerKey))
	}
	if r.Lease < time.Millisecond {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Lease is %s; use at least 1ms", r.Lease))
	}
	return errors.Join(errs...)
}

// Claimed is a row under lease.
type Claimed struct {
	// Lease is what the row is completed, released, renewed and rejected by.
	Lease    Lease
	Envelope Envelope
	// Attempt counts the claims of the row, from 1; Rejections counts the refusals and panics.
	Attempt, Rejections int
	// Until is the end of the lease, by the database's clock.
	Until time.Time
	// Fault, unless nil, says why the row cannot be decoded: another program wrote it.
	Fault error

	storedBytes int64 // the size that the store counted against MaxBytes
}

// Claim leases the oldest due rows in a short transaction of its own, in order of due time and
// number; rows of one ordering key in order of their numbers, and only when no earlier row of the
// key is unfinished elsewhere. Rows whose lease has expired are due again. No row means that none
// is due. Two claims never hold one row at a time. It is safe for concurrent use.
func (s *Store) Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error) {
	if err := request.validate(); err != nil {
		return nil, err
	}
	if err := s.Validate(); err != nil {
		return nil, err
	}
	view := s.scan.of(storage.ClaimTopic(ctx)).next()
	for range claimSegments {
		claimed, stopped, err := s.claim(ctx, request, view)
		if err != nil {
			s.scan.appended(0) // nothing is known: look at everything next time
			return nil, fmt.Errorf("outboxstore: claim: %w", err)
		}
		view.scan.seen(claimed, stopped)
		if len(claimed) > 0 && !request.filledBy(claimed) && view.cursor != "" && stopped == "" {
			return s.fill(ctx, request, view, claimed), nil
		}
		if len(claimed) > 0 || view.cursor == stopped {
			return claimed, nil // some, or none in all keys from the first to the last
		}
		view.cursor = stopped // on to the next keys, or from the last key to the first
	}
	return nil, nil
}

// fill goes on with the first key where a claim has come to the last one and has room left.
func (s *Store) fill(ctx context.Context, request ClaimRequest, view view, claimed []Claimed) []Claimed {
	request.Limit -= len(claimed)
	request.MaxBytes -= totalBytes(claimed)
	view.cursor = ""
	more, stopped, err := s.claim(ctx, request, view)
	if err != nil {
		return claimed // the next claim meets the fault as well
	}
	view.scan.seen(more, stopped)
	claimed = append(claimed, more...)
	inOrder(claimed)
	return claimed
}

// claimSegments bounds how many parts of the keys one claim looks at that has found nothing.
const claimSegments = 5

func (s *Store) claim(ctx context.Context, request ClaimRequest, view view) (claimed []Claimed, stopped string, err error) {
	receipt := rand.Text()
	statement, args := s.claimStatement(request, view, receipt)
	err = s.own(ctx, func(ctx context.Context) error {
		claimed, stopped = nil, ""
		var row claimedRow
		dest := row.dest()
		if _, needed := s.sql["before_claim"]; needed {
			if err := s.rows(ctx, "before_claim", nil, func(scanFunc) error { return nil }); err != nil {
				return err
			}
		}
		return s.rows(ctx, statement, args, func(scan scanFunc) error {
			if err := scan(dest...); err != nil {
				return err
			}
			stopped = max(stopped, value(row.stopped))
			if row.seq != nil {
				if claimed == nil {
					claimed = make([]Claimed, 0, min(max(1, view.likely), request.Limit))
				}
				claimed = append(claimed, row.claimed(receipt))
			}
			return nil
		})
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return nil, "", err
	}
	if s.work.Dialect().Name == dialect.SQLite.Name && !request.filledBy(claimed) {
		stopped = "" // it has looked at every key
	}
	if view.full && totalBytes(claimed) >= request.MaxBytes {
		view.scan.repeatFull()
	}
	inOrder(claimed)
	return claimed, stopped, nil
}

// claimStatement returns the name and arguments of the dialect's claim statement.
func (s *Store) claimStatement(request ClaimRequest, view view, receipt string) (name string, args []any) {
	args = []any{request.Owner, receipt, request.Lease.Microseconds(), request.Limit, request.PerKey, view.cursor, maxKeys, view.from, view.full}
	if s.sql["claim_bounded"] == "" { // a dialect copied from an earlier release
		return "claim", s.scoped(args...)
	}
	args = append(args, request.MaxBytes)
	if s.queue != nil {
		args = append(args, *s.queue, view.scan.topic)
	}
	return "claim_bounded", args
}

// claimedRow has pointers, because the statement answers with a row of NULLs when nothing is due.
type claimedRow struct {
	stopped                      *string
	seq                          *int64
	topic, id, tenant            *string
	key, ordering, ctype, source *string
	payload                      []byte
	metadata                     *string
	occurred, due                storage.Time
	attempt, rejections          *int
	until                        *int64
}

func (r *claimedRow) dest() []any {
	return []any{&r.stopped, &r.seq, &r.topic, &r.id, &r.tenant, &r.key, &r.ordering, &r.payload, &r.metadata,
		&r.ctype, &r.source, &r.occurred, &r.due, &r.attempt, &r.rejections, &r.until}
}

func (r *claimedRow) claimed(receipt string) Claimed {
	plain := record{
		seq: *r.seq, topic: *r.topic, id: *r.id, tenant: *r.tenant, key: r.key, ordering: r.ordering, ctype: r.ctype,
		source: r.source, payload: r.payload, metadata: *r.metadata, occurred: r.occurred, due: r.due,
	}
	c := Claimed{
		Lease: Lease{Seq: plain.seq, Receipt: receipt}, Attempt: *r.attempt, Rejections: *r.rejections,
		Until: time.UnixMicro(*r.until).UTC(), storedBytes: int64(len(plain.payload) + len(plain.metadata)),
	}
	c.Envelope, c.Fault = plain.envelope()
	return c
}

// inOrder sorts rows by due time and number: a database returns them as it likes. A row of a key
// counts as due no earlier than the rows before it, so that the key's order holds whatever the due
// times are.
func inOrder(rows []Claimed) {
	slices.SortFunc(rows, func(a, b Claimed) int { return cmp.Compare(a.Lease.Seq, b.Lease.Seq) })
	since := make(map[int64]time.Time, len(rows))
	latest := map[string]time.Time{}
	for _, c := range rows {
		due, key := c.Envelope.DueAt, c.Envelope.OrderingKey
		if key != "" {
			if latest[key].After(due) {
				due = latest[key]
			}
			latest[key] = due
		}
		since[c.Lease.Seq] = due
	}
	slices.SortStableFunc(rows, func(a, b Claimed) int { return since[a.Lease.Seq].Compare(since[b.Lease.Seq]) })
}
