package inboxstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// MaxBatch is the greatest number of keys that [Store.TryBeginBatch] takes.
const MaxBatch = 1000

// TryBeginBatch is [Store.TryBegin] for several messages of one consumer: one outcome a key, in the
// order given. It takes one statement, one more if any of them were there, one for all accepted messages,
// and one for each retry of a broker's message. Of two keys that are the same message the first is [inbox.Fresh] and the later
// one [inbox.Duplicate], which holds only if the transaction is committed. When another delivery holds one
// of the rows for longer than the lock wait, the error is of class dialect.LockTimeout and does not say
// which: the messages are better begun one by one then. At most [MaxBatch] keys.
func (s *Store) TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return apart(ctx, s, keys, s.fence, s.beginWithin(s.lockWait))
}

// beginWithin begins messages that a broker has delivered, and waits no longer for another delivery of one of them.
func (s *Store) beginWithin(wait time.Duration) beginFunc {
	return func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
		return s.beginBatch(ctx, keys, wait)
	}
}

func (s *Store) beginBatch(ctx context.Context, keys []inbox.Key, wait time.Duration) ([]inbox.Outcome, error) {
	b, err := newKeyBatch(keys)
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	if err := s.stageBatch(ctx, b, wait); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}
	if err := s.findBatch(ctx, b); err != nil {
		return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
	}
	for i, key := range keys {
		if b.results[i] != inbox.Fresh {
			continue
		}
		if stale, err := s.unstageStale(ctx, key); err != nil {
			return nil, fmt.Errorf("inboxstore: begin %d messages: %w", len(keys), err)
		} else if stale {
			b.results[i] = inbox.InFlight
		}
	}
	return b.outcomes(ctx), nil
}

// keyBatch is a batch of keys on its way through the statements.
type keyBatch struct {
	keys    []inbox.Key
	results []inbox.Outcome  // InFlight until something better is known
	firsts  []inbox.First    // why a result is Duplicate
	repeats []int            // slots of keys that are the same message as an earlier one
	rows    []wireKey        // the others, sorted
	slots   map[identity]int // their slots
}

// wireKey is a key as the statements of batch.sql take it.
type wireKey struct {
	N      int    `json:"n"`
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	Key    any    `json:"key"` // text or null
	slot   int
}

func newKeyBatch(keys []inbox.Key) (*keyBatch, error) {
	if len(keys) > MaxBatch {
		return nil, fmt.Errorf("inboxstore: a batch of %d messages; at most %d are allowed", len(keys), MaxBatch)
	}
	b := &keyBatch{keys: keys, results: make([]inbox.Outcome, len(keys)), firsts: make([]inbox.First, len(keys)), slots: make(map[identity]int, len(keys))}
	for i, key := range keys {
		if err := key.Validate(); err != nil {
			return nil, err
		}
		if key.Consumer != keys[0].Consumer {
			return nil, errors.New("inboxstore: a batch of messages of two consumers; begin each consumer's by themselves")
		}
		b.results[i] = inbox.InFlight
		ids := identities(key)
		if slices.ContainsFunc(ids, func(id identity) bool { _, taken := b.slots[id]; return taken }) {
			b.repeats = append(b.repeats, i)
			continue
		}
		for _, id := range ids {
			b.slots[id] = i
		}
		b.rows = append(b.rows, wireKey{ID: key.MessageID, Tenant: key.Tenant, Key: nullable(key.IdempotencyKey), slot: i})
	}
	slices.SortFunc(b.rows, func(x, y wireKey) int { return byIdentity(identities(keys[x.slot]), identities(keys[y.slot])) })
	for n := range b.rows {
		b.rows[n].N = n
	}
	return b, nil
}

// byIdentity is the order in which rows are inserted. Batches of the same messages all take them in this one, so none waits
// for another in a circle. A message with an idempotency key goes by that, because a repeat has the same key and often another
// id.
func byIdentity(a, b []identity) int {
	x, y := a[len(a)-1], b[len(b)-1]
	return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.value, y.value))
}

// stageBatch inserts what is not there yet.
func (s *Store) stageBatch(ctx context.Context, b *keyBatch, wait time.Duration) error {
	list, err := json.Marshal(b.rows)
	if err != nil {
		return err
	}
	var path *string
	err = s.each(ctx, "begin_batch", []any{lockBound(wait), b.keys[0].Consumer, string(list)}, func(scan func(...any) error) error {
		var fresh *string
		if err := scan(&fresh, &path); err != nil || fresh == nil {
			return err
		}
		var ids []string
		if err := json.Unmarshal([]byte(*fresh), &ids); err != nil {
			return err
		}
		for _, id := range ids {
			i, given := b.slots[identities(inbox.Key{Consumer: b.keys[0].Consumer, MessageID: id})[0]]
			if !given {
				return fmt.Errorf("row %q was staged, but not given", inbox.Clean(id, inbox.MaxID))
			}
			b.results[i] = inbox.Fresh
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.keepTables(ctx, deref(path))
}

// findBatch looks at the rows that were there. One that is gone again stays in flight: the next
// delivery of its message finds out.
func (s *Store) findBatch(ctx context.Context, b *keyBatch) error {
	there := slices.DeleteFunc(slices.Clone(b.rows), func(row wireKey) bool { return b.results[row.slot] == inbox.Fresh })
	if len(there) == 0 {
		return nil
	}
	list, err := json.Marshal(there)
	if err != nil {
		return err
	}
	var n int
	var state, id *string
	statement, dest := "find_batch_first", []any{&n, &state, &id}
	if !s.has(statement) {
		statement, dest = "find_batch", dest[:2]
	}
	return s.each(ctx, statement, []any{b.keys[0].Consumer, string(list)}, func(scan func(...any) error) error {
		if err := scan(dest...); err != nil {
			return err
		}
		slot := b.rows[n].slot
		if deref(state) == stateAccepted && b.keys[slot].Claim != nil {
			return errOtherStore
		}
		if handled(deref(state)) {
			b.results[slot], b.firsts[slot] = inbox.Duplicate, inbox.First{MessageID: deref(id), Accepted: *state == stateAccepted}
		}
		return nil
	})
}

// outcomes makes a repeated key a duplicate, unless the first of its message is in flight.
func (b *keyBatch) outcomes(ctx context.Context) []inbox.Outcome {
	for _, i := range b.repeats {
		b.results[i] = inbox.Duplicate
		for _, id := range identities(b.keys[i]) {
			first, found := b.slots[id]
			switch {
			case !found:
			case b.results[first] == inbox.InFlight:
				b.results[i] = inbox.InFlight
			case b.results[first] == inbox.Fresh:
				b.firsts[i] = inbox.First{MessageID: b.keys[first].MessageID}
			default:
				b.firsts[i] = b.firsts[first]
			}
		}
	}
	for i, key := range b.keys {
		if b.results[i] == inbox.Duplicate {
			inbox.TellFirst(ctx, key, b.firsts[i])
		}
	}
	return b.results
}

// each runs a statement and calls fn for every row.
func (s *Store) each(ctx context.Context, name string, args []any, fn func(scan func(...any) error) error) (err error) {
	conn, err := s.conn(ctx)
	if err != nil {
		return err
	}
	rows, err := conn.Query(ctx, s.sql[name], args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		if err := fn(rows.Scan); err != nil {
			return err
		}
	}
	return rows.Err()
}

// TryBeginBatch is as [Store.TryBeginBatch], but waits for no other delivery: its row is in flight.
func (m *Memory) TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return apart(ctx, m, keys, m.fenceBatch, m.beginBatch)
}

func (m *Memory) beginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	b, err := newKeyBatch(keys)
	if err != nil {
		return nil, err
	}
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return nil, err
	}
	for _, row := range b.rows {
		there, outcome, _, err := m.stage(ctx, conn, keys[row.slot])
		if err != nil {
			return nil, err
		}
		if outcome == inbox.Fresh && m.unstageStale(ctx, there) {
			outcome = inbox.InFlight
		}
		if b.results[row.slot] = outcome; outcome == inbox.Duplicate {
			b.firsts[row.slot] = m.first(there)
		}
	}
	return b.outcomes(ctx), nil
}

// TryBeginBatch finds every message fresh.
func (Disabled) TryBeginBatch(_ context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	_, err := newKeyBatch(keys)
	return make([]inbox.Outcome, len(keys)), err // the zero value is Fresh
}
