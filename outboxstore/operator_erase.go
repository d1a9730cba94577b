package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Erasure is the argument of [Store.Erase].
// The alias is for programs in which a variable named inbox hides the package.
type Erasure = inbox.Erasure

// Erase removes the payload, metadata, content type, source, ordering key and error texts of the
// selected messages. It covers every state, and the originals of edited messages. The topic, ID,
// tenant and idempotency key remain, so duplicates are still detected.
//
// Erase cancels the messages that are not yet published, including dead messages. A forwarder that
// has already claimed such a message loses its lease, but may still publish the copy in its memory.
//
// Erase uses several short transactions. It uses the transaction of ctx only for messages that this
// transaction locks, as it always does on SQLite. Without a MessageID, it scans the whole table.
// It always scans the saved publish errors, of which there can be many during an outage.
// Messages that are committed during the call may be missed. After an error, the result counts the
// data that was erased so far, and it is safe to call Erase again.
//
// Erase returns [errors.ErrUnsupported] if the database lacks migration 3, or the role lacks
// privileges on its tables. A dry run needs only SELECT privileges.
//
// Erase misses the rows that PostgreSQL's row-level security hides. If that is active on one of the
// library's tables, Erase logs the event row_security_active with [log/slog], and returns no error.
func (s *Store) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	result, err := s.erase(ctx, e)
	if err == nil {
		erasure.WarnOfRowSecurity(ctx, s.UnitOfWork())
	}
	return result, err
}

func (s *Store) erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := errors.Join(e.Validate(), s.validateOutbox()); err != nil {
		return inbox.EraseResult{}, err
	}
	return s.operator.erase(ctx, e)
}

func (o *sqlOperator) erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	x := &eraser{operator: o, Erasure: e, caller: ctx}
	err := x.run(optional.Apart(ctx, o.db.Work()))
	if x.result.Canceled > 0 && !e.DryRun {
		o.ordering.wakeEverywhere(ctx) // ordering keys may be unblocked
	}
	return x.result, wrap("erase", err)
}

const (
	// eraseChunk is the number of rows that one query of an erasure scans.
	eraseChunk = 5000
	// eraseBatch is the number of messages that one transaction erases.
	eraseBatch = 200
)

// eraser is the state of one Erase call.
type eraser struct {
	inbox.Erasure
	operator *sqlOperator
	result   inbox.EraseResult
	caller   context.Context // may carry a transaction
}

// erasable holds the fields by which an erasure selects a row.
type erasable struct {
	seq               int64
	topic, id, tenant string
	state             string
	original          bool // the row is the original of an edited message
	mark
}

// selectedBy reports whether e matches the row, and the row is not yet erased.
func (r erasable) selectedBy(e inbox.Erasure) bool {
	topic := e.Topic == "" || e.Topic == r.topic
	if owner, _ := rowformat.OriginalOwner(r.topic); r.original && !topic {
		// MySQL truncates the topic to make room for the suffix.
		topic = e.Topic == owner || (len(r.topic) == MaxTopic && strings.HasPrefix(e.Topic, owner))
	}
	return topic && !r.erased && (e.MessageID == "" || e.MessageID == r.id) && (e.Tenant == "" || e.Tenant == r.tenant)
}

func countErased(result *inbox.EraseResult, rows ...erasable) {
	for _, r := range rows {
		result.Messages++
		if State(r.state) != Forwarded {
			result.Canceled++
		}
	}
}

func (x *eraser) run(ctx context.Context) error {
	err := x.operator.erasures.Require(ctx)
	switch {
	case err != nil:
	case x.MessageID != "":
		err = x.byID(ctx, x.MessageID)
	default:
		err = x.byTenant(ctx)
	}
	if err == nil && !x.DryRun {
		err = x.operator.publishErrors.ForgetObsolete(ctx)
	}
	if err != nil {
		return err
	}

	return x.attempts(ctx) // last, because an erased message cannot fail again
}

// byID erases the selected rows that have the given message ID.
func (x *eraser) byID(ctx context.Context, id string) error {
	for {
		rows, err := x.idRows(ctx, id)
		if err != nil {
			return err
		}

		if moved, err := x.erase(ctx, rows); err != nil || len(moved) == 0 {
			return err
		}
	}
}

// idRows returns the sequence numbers of the rows with a message ID.
func (x *eraser) idRows(ctx context.Context, id string) ([]erasable, error) {
	found, err := x.operator.findRows(ctx, inbox.Lookup{MessageID: id})
	rows := make([]erasable, len(found))
	for i, f := range found {
		rows[i] = erasable{seq: f.Seq, id: id}
	}
	return rows, err
}

// byTenant scans the table in sequence order. A requeue only raises a row's number, so the scan
// sees every row under its old or its new number. If the row moves after the scan has seen it, it is
// looked up by its ID.
func (x *eraser) byTenant(ctx context.Context) error {
	candidates, err := x.tenantRows(ctx)
	if err != nil {
		return err
	}

	// Canceling a message unblocks the later messages of its ordering key, so those come first.
	slices.Reverse(candidates)
	moved, err := x.erase(ctx, candidates)
	for i := 0; err == nil && i < len(moved); i++ {
		err = x.byID(ctx, moved[i].id)
	}

	return err
}

// tenantRows returns the sequence numbers and message IDs of the tenant's rows, in sequence order.
func (x *eraser) tenantRows(ctx context.Context) ([]erasable, error) {
	var candidates []erasable
	for after := int64(-math.MaxInt64); after < math.MaxInt64; { // MinInt64 overflows if a driver writes it into $1::bigint
		end := int64(math.MaxInt64)
		if err := x.scan(ctx, "chunk_end", []any{after, eraseChunk - 1}, &end); err != nil {
			return nil, err
		}

		rows, err := optional.Query(ctx, x.operator.erasures, "of_tenant", []any{after, end, x.Tenant}, func(scan sqlrun.Scan) (r erasable, err error) {
			err = scan(&r.seq, &r.id)
			return r, err
		})
		if err != nil {
			return nil, err
		}

		candidates = append(candidates, rows...)
		after = end
	}

	return candidates, nil
}

// erase erases the selected rows among the candidates, of which it needs only seq and id. It
// returns the candidates that were requeued or deleted in the meantime, except in a dry run.
func (x *eraser) erase(ctx context.Context, candidates []erasable) (moved []erasable, err error) {
	for batch := range slices.Chunk(candidates, eraseBatch) {
		var rows, gone []erasable
		err := x.operator.erasures.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			rows, gone, err = x.read(ctx, tx, batch)
			return err
		}, uow.ReadOnly())
		if err != nil {
			return nil, err
		}

		if x.DryRun {
			countErased(&x.result, rows...)
			continue
		}

		moved = append(moved, gone...)
		if len(rows) == 0 {
			continue
		}

		var erased []erasable
		write := func(ctx context.Context, tx optional.Tx) (err error) {
			erased, gone, err = x.write(ctx, tx, rows)
			return err
		}

		err = x.operator.erasures.Do(ctx, write, uow.At(sql.LevelReadCommitted))
		if work := x.operator.db.Work(); work.Class(err) == dialect.LockTimeout && optional.InTransaction(x.caller, work) {
			err = x.operator.erasures.Do(x.caller, write) // the lock may be the caller's, for example after a Cancel
			gone = nil                                    // outside that transaction, the rows would be found again
		}
		if err != nil {
			return nil, err
		}

		moved = append(moved, gone...)
		countErased(&x.result, erased...)
	}

	return moved, nil
}

// read returns the current versions of the selected candidates, and the candidates that are gone.
func (x *eraser) read(ctx context.Context, tx optional.Tx, candidates []erasable) (selected, gone []erasable, err error) {
	list := sqlrun.JSON(seqsOf(candidates))
	present := map[int64]bool{}
	err = tx.Each(ctx, "read", []any{list}, func(scan sqlrun.Scan) error {
		var r erasable
		if err := scan(&r.seq, &r.topic, &r.id, &r.tenant, &r.state, &r.original, &r.canceled, &r.erased); err != nil {
			return err
		}

		present[r.seq] = true
		if r.selectedBy(x.Erasure) {
			selected = append(selected, r)
		}

		return nil
	})
	return selected, slices.DeleteFunc(slices.Clone(candidates), func(r erasable) bool { return present[r.seq] }), err
}

// write locks the candidates, and erases those that are still selected.
func (x *eraser) write(ctx context.Context, tx optional.Tx, candidates []erasable) (erased, gone []erasable, err error) {
	if x.operator.eraseLocks {
		if _, err := tx.Exec(ctx, "lock", lockTimeout(x.operator.table.limits.lockWait), sqlrun.JSON(seqsOf(candidates))); err != nil {
			return nil, nil, err
		}
	}

	if erased, gone, err = x.read(ctx, tx, candidates); err != nil {
		return nil, nil, err
	}

	var canceled, kept []int64
	for _, r := range erased {
		if r.canceled || State(r.state) != Forwarded {
			canceled = append(canceled, r.seq)
		} else {
			kept = append(kept, r.seq)
		}
	}

	for _, step := range []struct {
		statement string
		seqs      []int64
		more      []any
	}{{"erase", seqsOf(erased), nil}, {"cancel", canceled, nil}, {"mark", canceled, []any{true}}, {"mark", kept, []any{false}}} {
		if err := execList(ctx, tx, step.statement, step.seqs, step.more...); err != nil {
			return nil, nil, err
		}
	}

	if err := x.operator.publishErrors.Forget(ctx, seqsOf(erased)); err != nil {
		return nil, nil, err
	}

	return erased, gone, nil
}

// scan runs a query that returns at most one row. It leaves dest unchanged if there is none.
func (x *eraser) scan(ctx context.Context, statement string, args []any, dest ...any) error {
	_, err := optional.Query(ctx, x.operator.erasures, statement, args, func(scan sqlrun.Scan) (struct{}, error) { return struct{}{}, scan(dest...) })
	return err
}

func seqsOf(rows []erasable) []int64 {
	seqs := make([]int64, len(rows))
	for i, r := range rows {
		seqs[i] = r.seq
	}
	return distinct(seqs)
}

// attempts deletes the selected entries of the attempt history. They can outlive their messages, so
// it does not depend on the rows that were erased.
func (x *eraser) attempts(ctx context.Context) error {
	if x.Topic != "" {
		return x.attemptsOf(ctx, x.Topic)
	}

	for topic := ""; ; {
		var next string
		if err := x.scan(ctx, "attempts_topic", []any{topic}, &next); err != nil || next <= topic {
			return err
		}

		if err := x.attemptsOf(ctx, next); err != nil {
			return err
		}

		topic = next
	}
}

func (x *eraser) attemptsOf(ctx context.Context, topic string) error {
	if x.MessageID != "" {
		return x.attemptsBetween(ctx, topic, x.MessageID, x.MessageID)
	}

	for after := ""; ; {
		var first, last *string
		if err := x.scan(ctx, "attempts_chunk", []any{topic, after, eraseChunk}, &first, &last); err != nil || value(last) <= after {
			return err
		}

		if err := x.attemptsBetween(ctx, topic, *first, *last); err != nil {
			return err
		}

		after = *last
	}
}

// attemptsBetween deletes the selected attempts whose message IDs are in the given closed range.
func (x *eraser) attemptsBetween(ctx context.Context, topic, first, last string) error {
	args := []any{topic, first, last, x.Tenant}
	var n int64
	err := x.scan(ctx, "count_attempts", args, &n)
	if err == nil && n > 0 && !x.DryRun {
		err = x.operator.erasures.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			n, err = tx.Exec(ctx, "erase_attempts", args...)
			return err
		}, uow.At(sql.LevelReadCommitted))
	}
	if err == nil {
		x.result.Errors += int(n)
	}

	return err
}

func (s *Store) readSources(ctx context.Context, e inbox.Erasure, sources erasure.Sources) error {
	if err := errors.Join(e.Validate(), s.validateOutbox()); err != nil {
		return err
	}
	err := (&eraser{operator: &s.operator, Erasure: e}).readSources(ctx, sources)
	return wrap("erase", err)
}

// readSources reads the tenant's selected messages, so that the inbox can recognize their copies.
func (x *eraser) readSources(ctx context.Context, sources erasure.Sources) error {
	if err := x.operator.erasures.Require(ctx); err != nil {
		return err
	}

	rows, err := x.sourceRows(ctx)
	rows = slices.DeleteFunc(rows, func(r erasable) bool { return sources[r.id] != nil })
	for batch := range slices.Chunk(rows, eraseBatch) {
		if err == nil {
			err = x.operator.erasures.Do(ctx, func(ctx context.Context, tx optional.Tx) error { return x.addSources(ctx, tx, sources, batch) }, uow.ReadOnly())
		}
	}

	return err
}

func (x *eraser) sourceRows(ctx context.Context) ([]erasable, error) {
	if x.MessageID != "" {
		return x.idRows(ctx, x.MessageID)
	}
	return x.tenantRows(ctx)
}

func (x *eraser) addSources(ctx context.Context, tx optional.Tx, sources erasure.Sources, candidates []erasable) error {
	list := sqlrun.JSON(seqsOf(candidates))
	intact := map[int64]erasable{}

	err := tx.Each(ctx, "read", []any{list}, func(scan sqlrun.Scan) error {
		var r erasable
		var erased bool // selectedBy would skip an erased row
		if err := scan(&r.seq, &r.topic, &r.id, &r.tenant, &r.state, &r.original, &r.canceled, &erased); err != nil || !r.selectedBy(x.Erasure) {
			return err
		}

		if sources[r.id] == nil {
			sources[r.id] = x.newSource(r.id)
		}
		if r.original {
			r.topic, _ = rowformat.OriginalOwner(r.topic)
		}

		if erased {
			sources[r.id].Erased = true
		} else {
			intact[r.seq] = r
		}

		return nil
	})
	if err != nil || !x.operator.canReadPayloads { // without payloads, the copies are reported as unverified
		return err
	}

	return tx.Each(ctx, "payloads", []any{list}, func(scan sqlrun.Scan) error {
		var seq int64
		var payload []byte
		err := scan(&seq, &payload)
		if r, ok := intact[seq]; ok && err == nil {
			sources[r.id].Add(r.topic, payload)
		}
		return err
	})
}

func (x *eraser) newSource(id string) *erasure.Source {
	return erasure.NewSource(id, func(ctx context.Context) (bool, error) {
		found, err := x.operator.findRows(ctx, inbox.Lookup{MessageID: id})
		return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.Tenant != x.Tenant }), err
	})
}
