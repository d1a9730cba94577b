package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	// FailuresRead bounds how many failed messages FailureGroups reads, here and in package inboxstore, so that asking costs the same
	// whatever has failed.
	FailuresRead = 5_000
	// FailuresSearched is that bound where a filter selects some of them.
	FailuresSearched = 25_000
)

// FailureGroups puts messages together that the broker has refused for one topic and the same reason: dead ones, and those that are
// published again. When one of the latter was refused is not kept: the time from which it is due stands for it, or now if that is to come.
// Of the filter Topic, Error, Group and Age count. What a group has can be listed, requeued and discarded by its topic and Filter.Group.
func (s *Store) FailureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.prepare(), s.Validate()); err != nil {
		return found, err
	}
	if s.sql["refused"] == "" {
		return found, fmt.Errorf("outboxstore: dialect %s has no file failures.sql, so it cannot group failures: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	part := cmp.Or(filter.Error, fingerprint.Literal(filter.Group))
	rows := FailuresRead
	if filter.Topic != "" || part != "" {
		rows = FailuresSearched
	}
	err = s.own(ctx, func(ctx context.Context) error {
		found = inbox.Failures{}
		var groups fingerprint.Groups
		err := s.rows(ctx, "refused", []any{filter.Topic, part, filter.Age.Microseconds(), rows}, func(scan scanFunc) error {
			var f fingerprint.Failure
			var text *string
			var since storage.Time
			err := scan(&f.Seq, &f.Topic, &f.MessageID, &text, &f.Dead, &since)
			f.First, f.Last = since.UTC(), since.UTC()
			switch {
			case text == nil && f.Dead:
				found.MoreDead = true
			case text == nil:
				found.MoreFailing = true
			case filter.Group == "" || filter.Group == fingerprint.Text(*text):
				f.Error = *text
				groups.Add(f)
			}
			return err
		})
		found.Groups = groups.All()
		return err
	}, uow.ReadOnly())
	if err != nil {
		return found, fmt.Errorf("outboxstore: failure groups: %w", err)
	}
	return found, nil
}
