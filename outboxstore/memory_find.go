package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// Find returns the state of a message in the outbox. See [Store.Find].
func (m *Memory) Find(ctx context.Context, l inbox.Lookup) (found []inbox.Finding, err error) {
	if err := errors.Join(l.Validate(), m.Validate()); err != nil {
		return nil, err
	}

	paused, err := m.pauses.Pauses(ctx)
	if err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, row := range m.rows {
		e := row.envelope

		// A lookup names either a message ID, on any topic, or a tenant's idempotency key. Uncommitted rows are hidden.
		matchesLookup := e.Message.UUID == l.MessageID
		if l.MessageID == "" {
			matchesLookup = e.IdempotencyKey == l.IdempotencyKey && e.Tenant == l.Tenant
		}
		if row.openTx != nil || !matchesLookup {
			continue
		}

		f := inbox.Finding{
			Topic:          e.Topic,
			MessageID:      e.Message.UUID,
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			Seq:            row.seq,
			Attempts:       row.rejections, // counted failures; row.attempt counts claims
			LastError:      row.lastError,
			Erased:         row.erased,
			Until:          row.leaseUntil,
			Now:            time.Now(),
		}
		f.State, f.At = findingState(row.storedState(), row.due, row.finishedAt)
		found = append(found, f)
	}

	slices.SortFunc(found, func(a, b inbox.Finding) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Seq, b.Seq))
	})

	// The saved original of an edited message is stored as published. It is sorted by its stored topic, as in SQL.
	for i, f := range found {
		found[i] = decodeIfEditOriginal(f, m.rows[f.Seq].due)
	}

	// Add why each unfinished message is waiting, such as a paused topic or an earlier row of its ordering key.
	msgstate.SetPausedAndBlocked(found, paused, m.isBlocked)
	return found, nil
}

// isBlocked reports whether an earlier, committed row with the ordering key of f is unfinished. The caller must hold
// m.mu.
func (m *Memory) isBlocked(f inbox.Finding) bool {
	key := m.rows[f.Seq].envelope.OrderingKey
	if key == "" {
		return false
	}

	for _, row := range m.rows {
		earlierOfKey := row.seq < f.Seq && row.envelope.OrderingKey == key
		if earlierOfKey && row.openTx == nil && row.isUnfinished() {
			return true
		}
	}

	return false
}

// FailureGroups groups dead and retrying messages by topic and error. See [Store.FailureGroups].
func (m *Memory) FailureGroups(ctx context.Context, filter Filter) (inbox.Failures, error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.rejectTenant()); err != nil {
		return inbox.Failures{}, err
	}

	// Only these four fields select failures. The loop reads all matching rows, in pages of the largest size.
	filter = Filter{Topic: filter.Topic, Error: filter.Error, Group: filter.Group, Age: filter.Age, Limit: MaxPage}

	var groups fingerprint.Groups
	now := time.Now()
	for {
		rows, err := m.List(ctx, filter)
		if err != nil {
			return inbox.Failures{}, err
		}

		for _, row := range rows {
			filter.After = row.Seq
			if !row.isDeadOrRetrying() {
				continue
			}

			f := fingerprint.Failure{
				Topic:     row.Envelope.Topic,
				MessageID: row.Envelope.Message.UUID,
				Error:     row.LastError,
				Seq:       row.Seq,
				Dead:      row.State == Dead,
			}

			// A dead row last failed when it finished. The time of a retrying row's last rejection is not stored, so its
			// due time stands in, or the current time if the retry is still ahead.
			f.First = row.FinishedAt
			if !f.Dead {
				f.First = slices.MinFunc([]time.Time{row.Envelope.DueAt, now}, time.Time.Compare)
			}
			f.Last = f.First

			groups.Add(f)
		}

		if len(rows) < MaxPage {
			return inbox.Failures{Groups: groups.All()}, nil
		}
	}
}
