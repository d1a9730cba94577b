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
	// FailuresRead is the maximum number of rows of each kind, such as dead or retrying, that an
	// unfiltered FailureGroups call reads, here and in package inboxstore. The limit keeps the cost
	// independent of the number of failed messages.
	FailuresRead = 5_000
	// FailuresSearched replaces [FailuresRead] as the maximum number of rows of each kind that
	// FailureGroups reads when it filters by consumer, topic or error text.
	FailuresSearched = 25_000
)

// FailureGroups groups dead and retrying messages by topic and error. Errors that differ only in
// numbers, IDs and e-mail addresses belong to the same group, unless their status codes differ.
// Only the Topic, Error, Group and Age fields of filter
// are used.
//
// The time of a retrying message's last rejection is not stored. FailureGroups uses the message's
// due time instead, or the current time if that is earlier.
//
// To list, requeue or discard the messages of a group, set [Filter.Topic] to the group's Topic and
// [Filter.Group] to its Error.
func (s *Store) FailureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.prepare(), s.Validate()); err != nil {
		return found, err
	}
	if s.sql["refused"] == "" {
		return found, fmt.Errorf("outboxstore: FailureGroups requires the file failures.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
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
			case filter.Group == "" || fingerprint.Matches(filter.Group, *text):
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
