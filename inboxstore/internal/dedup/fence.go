package dedup

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message that Accept stored already has an inbox row, so an insert cannot deduplicate its delivery. The
// handler's transaction instead begins with a fence: an update that marks the message as processed only if the
// delivery still has its lease.

// fenceOrBegin returns the TryBegin outcome for each key of a batch. It splits the keys in two:
//   - Messages that Accept stored and that a subscriber on work is delivering already have
//     an inbox row. The fence argument marks them as processed.
//   - For the others, the begin argument inserts inbox rows.
func fenceOrBegin(ctx context.Context, work *uow.UnitOfWork, keys []inbox.Key, fence, begin beginFunc) ([]inbox.Outcome, error) {
	// These hold indexes into keys. A key is claimed if it carries the lease of a subscriber on this store.
	var claimed, unclaimed []int
	var furtherLeases [][]int

	claimedRows := map[int64]bool{}
	for i, key := range keys {
		claim := rowclaim.Accepted(work, key)
		switch {
		case claim == nil:
			unclaimed = append(unclaimed, i)
		case claimedRows[claim.Lease.Seq]:
			// A lease has expired and the row was claimed again, so the batch has an old and a new lease on one row. A
			// fence reports only row numbers, which would not show which lease is current. Each further lease
			// therefore gets a separate call of fence.
			furtherLeases = append(furtherLeases, []int{i})
		default:
			claimedRows[claim.Lease.Seq] = true
			claimed = append(claimed, i)
		}
	}

	outcomes := make([]inbox.Outcome, len(keys))
	for _, indexes := range append([][]int{claimed}, furtherLeases...) {
		if err := fence.callFor(ctx, keys, indexes, outcomes); err != nil {
			return nil, err
		}
	}

	err := begin.callFor(ctx, keys, unclaimed, outcomes)
	return outcomes, err
}

// beginFunc performs TryBegin for several keys in the unit of work of ctx. It returns one outcome
// per key.
type beginFunc func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error)

// callFor calls f for the keys at the given ascending indexes, and writes the results to the same indexes of outcomes.
func (f beginFunc) callFor(ctx context.Context, keys []inbox.Key, indexes []int, outcomes []inbox.Outcome) error {
	if len(indexes) == 0 {
		return nil
	}

	part := keys
	if len(indexes) < len(keys) {
		part = make([]inbox.Key, len(indexes))
		for n, i := range indexes {
			part[n] = keys[i]
		}
	}

	found, err := f(ctx, part)
	for n, outcome := range found {
		outcomes[indexes[n]] = outcome
	}

	return err
}

// fence marks accepted messages as processed if their lease tokens are still current, so the lease token acts as a
// fencing token. It runs as the first statement in the unit of work of ctx. No two keys may refer to the same row. Each
// outcome is one of:
//   - [inbox.Fresh]: the message is processed if the transaction commits. It cannot be claimed
//     again while the transaction is open.
//   - [inbox.Duplicate]: another delivery has processed the message.
//   - [inbox.InFlight]: the lease is lost, and the message is not processed yet.
func (s *Table) fence(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	outcomes := make([]inbox.Outcome, len(keys))
	fenced := make([]bool, len(keys))

	claims := make([]*rowclaim.Claim, len(keys))
	leases := make([]queue.Lease, len(keys))
	for i, key := range keys {
		c := rowclaim.Accepted(s.db.Work(), key) // not nil, because fence receives only the keys of accepted messages
		claims[i] = c
		leases[i] = c.Lease
		outcomes[i] = inbox.InFlight
		c.BeginFence()
	}

	// BeginFence has suspended the renewal of each lease, and needs a matching EndFence. For a fenced message, AfterEnd
	// below makes that call when the transaction ends. For the others, this function makes it. The argument of EndFence
	// says whether the outcome is stored, which leaves the subscriber nothing to write. That is so after a commit, and
	// for a duplicate.
	defer func() {
		for i, c := range claims {
			if !fenced[i] {
				c.EndFence(outcomes[i] == inbox.Duplicate)
			}
		}
	}()

	current, err := s.MarkProcessedIfLeased(ctx, leases)
	if err != nil {
		return outcomes, inboxtx.Wrap("mark a message stored with Accept as processed", err)
	}

	for i, c := range claims {
		if !current[c.Lease.Seq] {
			// The lease is lost. The inbox row shows whether another delivery has processed the message.
			row, err := s.Find(ctx, keys[i])
			if err != nil {
				return outcomes, err
			}
			if row.State == Processed {
				outcomes[i] = inbox.Duplicate
			}

			continue
		}

		if err := backend.Of(s.db.Work()).AfterEnd(ctx, c.EndFence); err != nil {
			return outcomes, err
		}

		outcomes[i] = inbox.Fresh
		fenced[i] = true
	}

	return outcomes, nil
}

// MarkProcessedIfLeased marks messages as processed in the transaction of ctx, if their leases are still
// current. It returns the row numbers of the messages that it marked.
//
// Like the insert of an inbox row, it also keeps the library's tables reachable if the handler changes search_path.
func (s *Table) MarkProcessedIfLeased(
	ctx context.Context,
	leases []queue.Lease,
) (seqs map[int64]bool, err error) {
	statement, args := s.fenceStatement(leases)
	seqs = make(map[int64]bool, len(leases))
	var row fencedRow
	dest := []any{&row.value}
	read := func(scan sqlrun.Scan) error {
		if err := scan(dest...); err != nil {
			return err
		}
		seq, err := row.parse()
		seqs[seq] = true
		return err
	}

	if err := s.runFence(ctx, statement, args, read); err != nil {
		return seqs, err
	}
	if len(seqs) == 0 {
		return seqs, nil
	}

	// On SQLite, the fence updates only inbox_stored, and fenceInboxRows then marks the inbox rows as processed. If the
	// dialect lacks that statement, Run does nothing.
	tablesErr := s.keepTablesReachable(ctx, row.path)
	inboxRowsErr := s.db.Run(ctx, s.sql.fenceInboxRows, args...)
	return seqs, errors.Join(tablesErr, inboxRowsErr)
}

// runFence runs mark_processed or mark_processed_one, with table scans disabled while the tables are small.
//
// PostgreSQL would otherwise plan a scan for a small table, and keep that plan after the table has grown. runFence
// restores the planner settings before it returns successfully, so that they do not affect the handler. After an
// error, the rollback restores them.
func (s *Table) runFence(ctx context.Context, statement string, args []any, read func(sqlrun.Scan) error) error {
	// settings holds the previous planner settings, or "" if none were changed.
	settings, err := s.db.UseIndexesIfSmall(ctx, "use_indexes_to_"+statement)
	if err != nil {
		return err
	}

	// mark_processed_one_restoring saves a round trip by restoring the settings itself, but only if it returns a row.
	restores := settings != "" && statement == "mark_processed_one" && s.sql.hasRestoringFence
	if restores {
		statement = "mark_processed_one_restoring"
		args = append(args, settings)
	}

	restored := false
	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		restored = restores
		return read(scan)
	})
	if err != nil {
		return err
	}
	if restored {
		return nil
	}

	return s.db.RestoreSettings(ctx, settings)
}

// fencedRow is a result of the statement mark_processed.
type fencedRow struct {
	value any // the row number, or text with the row number and the search path
	path  string
}

// parse returns the row number, and sets r.path to the search path that follows it, if any. PostgreSQL returns both in
// one column, as in "17 {public}". The Go type of the column depends on the dialect and the driver.
func (r *fencedRow) parse() (seq int64, err error) {
	var text string
	switch v := r.value.(type) {
	case string:
		text = v
	case []byte:
		text = string(v)
	default:
		text = fmt.Sprint(v)
	}

	text, r.path, _ = strings.Cut(text, " ")
	return strconv.ParseInt(text, 10, 64)
}

// fenceStatement returns the name and arguments of the statement that marks the leased messages as
// processed.
func (s *Table) fenceStatement(leases []queue.Lease) (statement string, args []any) {
	if len(leases) == 1 && s.sql.hasFenceOne {
		return "mark_processed_one", []any{leases[0].Seq, leases[0].Receipt}
	}
	return "mark_processed", []any{inboxtx.LeaseList(leases)}
}
