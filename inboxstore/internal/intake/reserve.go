package intake

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// An intake that changes a message's tenant stores it under a scoped idempotency key; see [rowformat.Intake.ScopedKey].
// A webhook for the same target has the original key, and would repeat the message. The intake therefore also reserves
// that key, with further inbox rows of the target that belong to no stored message.
//
// Those rows are inserted with the intake's own inbox row, deleted when the message becomes dead, and inserted again by
// a replay.

// ReserveKeys inserts the inbox rows of in.Reservations. If a message of the target has the key of one, it deletes
// those that it has inserted, and returns that key as taken.
//
// Another intake's reservation is no obstacle, because intakes that change the tenant do not share their keys.
func (s *Rows) ReserveKeys(ctx context.Context, in *rowformat.Intake) (inserted []inbox.Key, taken *inbox.Key, err error) {
	for _, key := range in.Reservations() {
		firsts := new(delivery.Firsts)
		outcome, _, err := s.dedup.Deduplicate(ctx, key, delivery.BeginOptions{Firsts: firsts})
		if err != nil {
			return nil, nil, err
		}

		switch {
		case outcome == inbox.Fresh:
			inserted = append(inserted, key)
		case outcome == inbox.InFlight:
			return nil, nil, fmt.Errorf("consumer %q is handling a message with this idempotency key: %w", key.Consumer, inbox.ErrInFlight)
		case !rowformat.IsReservation(firsts.Of(key).MessageID):
			return nil, &key, s.ReleaseKeys(ctx, inserted)
		}
	}

	return inserted, nil, nil
}

// ReleaseKeys deletes the inbox rows of reservations.
func (s *Rows) ReleaseKeys(ctx context.Context, reservations []inbox.Key) error {
	if len(reservations) == 0 {
		return nil
	}

	return s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		for _, key := range reservations {
			if err := s.dedup.Delete(ctx, key.Consumer, key.MessageID); err != nil {
				return err
			}
		}
		return nil
	})(ctx)
}
