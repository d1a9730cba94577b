package outboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Pause is the argument of [Store.Pause].
// The alias is for programs in which a variable named inbox hides the package.
type Pause = inbox.Pause

// Pause stops every forwarder of this outbox from publishing the topic p.Name, within 5 seconds and
// until p.Until or [Store.Resume]. A name that ends in "*" is a prefix, so "*" pauses all topics.
// Messages can still be appended.
//
// A name has one pause, and the later end wins, together with its By and Reason. A pause without an
// end outlasts all others. Pause reports false, and changes nothing, if the name is already paused
// for at least as long, or if p.Until has passed.
//
// Pause writes in the transaction of ctx, if there is one.
//
// A publish call that has started finishes. A working forwarder reads the pauses about every 2
// seconds, and publishes nothing while the database does not answer.
func (s *Store) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := validatePauseName(s.Validate(), p.Name); err != nil {
		return false, err
	}
	changed, err = s.operator.pauses.Pause(ctx, p)
	return changed, wrap("pause topic", err)
}

// Resume ends the pause with exactly this name, and reports whether there was one. The topic stays
// paused if the prefix of another pause matches it. See [Store.Pause].
func (s *Store) Resume(ctx context.Context, topic string) (changed bool, err error) {
	if err := validatePauseName(s.Validate(), topic); err != nil {
		return false, err
	}
	changed, err = s.operator.pauses.Resume(ctx, topic)
	return changed, wrap("resume topic", err)
}

// Pauses returns the paused topics, sorted by name. It omits pauses that have ended. See [Store.Pause].
func (s *Store) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	list, err := s.operator.pauses.Pauses(ctx)
	return list, wrap("read pauses", err)
}

// validatePauseName returns storeErr, the result of the caller's validation of the store, if that is not nil. Otherwise
// it checks that topic is a valid name for a pause.
func validatePauseName(storeErr error, topic string) error {
	if storeErr != nil {
		return storeErr
	}

	// A forwarder obeys a pause by excluding the name in its topic filter, so the name must be valid in such a filter.
	if problem := storage.ExceptTopics(topic).Problem(); problem != "" {
		return errors.New("outboxstore: the pause " + problem)
	}

	return nil
}
