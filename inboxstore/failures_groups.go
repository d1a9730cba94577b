package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// FailureGroups groups dead and retrying messages by consumer and by similar errors. To list,
// replay or discard the messages of a group, use its consumer and [DeadFilter.Group].
//
// It examines the most recent [outboxstore.FailuresRead] dead messages and as many retrying
// messages. If the filter has a consumer, topic or error text to search for, the limit is
// [outboxstore.FailuresSearched] instead. The filter's After and Limit fields are ignored.
func (s *Store) FailureGroups(ctx context.Context, filter DeadFilter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.prepare(), s.Validate()); err != nil {
		return found, err
	}
	if !s.has("dead_errors") {
		return found, fmt.Errorf("inboxstore: dialect %s has no failures.sql, which FailureGroups requires: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	part := cmp.Or(filter.Error, fingerprint.Literal(filter.Group))
	args := []any{filter.Consumer, filter.Topic, part, filter.Age.Microseconds(), outboxstore.FailuresRead}
	if filter.Consumer != "" || filter.Topic != "" || part != "" {
		args[4] = outboxstore.FailuresSearched
	}
	err = s.read(ctx, func(ctx context.Context) error {
		found = inbox.Failures{}
		var groups fingerprint.Groups
		for _, kind := range []struct {
			statement string
			dead      bool
			more      *bool
		}{{"dead_errors", true, &found.MoreDead}, {"failing_errors", false, &found.MoreFailing}} {
			err := s.each(ctx, kind.statement, args, func(scan func(...any) error) error {
				f := fingerprint.Failure{Dead: kind.dead}
				var text *string
				var first, last storage.Time
				err := scan(&f.Seq, &f.Consumer, &f.Topic, &f.MessageID, &text, &first, &last)
				f.Error, f.First, f.Last = deref(text), first.UTC(), last.UTC()
				switch {
				case text == nil:
					*kind.more = true
				case filter.Group == "" || fingerprint.Matches(filter.Group, f.Error):
					groups.Add(f)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		found.Groups = groups.All()
		return nil
	})
	if err != nil {
		return found, fmt.Errorf("inboxstore: failure groups: %w", err)
	}
	return found, nil
}

// FailureGroups is like [Store.FailureGroups], but groups at most [MaxPage] dead messages and
// [MaxPage] retrying messages.
func (m *Memory) FailureGroups(ctx context.Context, filter DeadFilter) (inbox.Failures, error) {
	filter.After, filter.Limit = 0, MaxPage
	dead, err := m.ListDead(ctx, filter)
	if err != nil {
		return inbox.Failures{}, err
	}
	failing, err := m.Failing(ctx, filter)
	var groups fingerprint.Groups
	for _, d := range dead {
		groups.Add(fingerprint.Failure{
			Consumer: d.Consumer, Topic: d.Envelope.Topic, MessageID: d.Envelope.Message.UUID, Error: d.LastError, Seq: d.Seq, Dead: true,
			First: d.DiedAt, Last: d.DiedAt,
		})
	}
	for _, f := range failing {
		groups.Add(fingerprint.Failure{Consumer: f.Consumer, Topic: f.Topic, MessageID: f.MessageID, Error: f.LastError, First: f.FirstFailedAt, Last: f.LastFailedAt})
	}
	return inbox.Failures{Groups: groups.All(), MoreDead: len(dead) == MaxPage, MoreFailing: len(failing) == MaxPage}, err
}

// inGroup returns one page of messages from list. If f.Group is set, it keeps only messages whose
// error matches that pattern. SQL cannot evaluate the pattern, so the query preselects rows by a
// substring, and the exact match is checked here.
func inGroup[Row any](ctx context.Context, f DeadFilter, list func(context.Context, DeadFilter) ([]Row, error), of func(Row) (seq int64, text string)) (found []Row, err error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}
	if f.Group == "" {
		return list(ctx, f)
	}
	wider := f
	wider.Group, wider.Error, wider.Limit = "", cmp.Or(f.Error, fingerprint.Literal(f.Group)), MaxPage
	for {
		rows, err := list(ctx, wider)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			seq, text := of(row)
			wider.After = seq
			if !fingerprint.Matches(f.Group, text) {
				continue
			}
			if found = append(found, row); len(found) == f.Limit {
				return found, nil
			}
		}
		if len(rows) < MaxPage {
			return found, nil
		}
	}
}
