package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Pause is the argument of [Store.Pause]. The alias is for programs in which a variable named
// inbox hides the package.
type Pause = inbox.Pause

// Pause pauses the consumer p.Name in every process that uses this database, until p.Until or
// [Store.Resume]. Within 5 seconds, its handlers stop starting. Running handlers finish, and no
// attempts are counted.
//
// A consumer has one pause, and the later end wins, together with its By and Reason. A pause without
// an end outlasts all others. Pause reports false, and changes nothing, if the consumer is already
// paused for at least as long, or if p.Until has passed.
//
// Pause writes in the transaction of ctx, if there is one, so a handler's error also rolls back its
// pause.
//
// A pause also covers retries, replays, accepted messages and every [Subscriber]. A handler whose
// inbox is off obeys it if its router has Config.Inbox. Adding Config.Service copies the pause to
// the new name, but the messages that it has stored stay under the old name.
func (s *Store) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := validateStoreAndConsumer(s.Validate(), p.Name); err != nil {
		return false, err
	}
	changed, err = s.pauses.Pause(ctx, p)
	return changed, inboxtx.Wrap("pause consumer", err)
}

// Resume ends the pause of a consumer, with or without an end, and reports whether it was paused.
// See [Store.Pause].
//
// The paused time does not count toward the grace period of errors that request a delay, such as middleware.RetryIn.
//
// The messages that the pause has stored are then delivered as follows:
//   - With an ordering key, or from an ordered subscriber: in the order of each key or topic.
//   - From any other subscriber that delivers one message at a time: in order, under a generated
//     key. New messages are stored behind them until none is left. A message that fails or is
//     rescheduled loses the key, so later messages overtake it. A subscriber of unknown concurrency
//     is treated this way until two of its deliveries overlap.
//   - All others: with the concurrency of the router's Config.Accepted.Workers.
//
// A generated key looks like `(paused backlog of "orders")`.
func (s *Store) Resume(ctx context.Context, consumer string) (changed bool, err error) {
	if err := validateStoreAndConsumer(s.Validate(), consumer); err != nil {
		return false, err
	}
	changed, err = s.pauses.Resume(ctx, consumer)
	return changed, inboxtx.Wrap("resume consumer", err)
}

// Pauses returns the paused consumers, sorted by name. It omits pauses that have ended. See
// [Store.Pause].
func (s *Store) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	list, err := s.pauses.Pauses(ctx)
	return list, inboxtx.Wrap("read pauses", err)
}

// validateStoreAndConsumer returns storeErr, the result of the caller's validation of the store, if that is not nil.
// Otherwise it checks that consumer is a valid name.
func validateStoreAndConsumer(storeErr error, consumer string) error {
	if storeErr != nil {
		return storeErr
	}

	if problem := rowformat.ConsumerProblem(consumer); problem != "" {
		return fmt.Errorf("inboxstore: the consumer name %s; use the name from the handler's plan in the log", problem)
	}
	return nil
}
