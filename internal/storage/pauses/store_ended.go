package pauses

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A timed pause ends without a write, because every read compares its end with the database's clock. This file deletes
// its row afterward, which reports the pause's length to [Table.OnEnd].

// removalTimeout limits one removal. It is long, because [Table.OnEnd] may update many rows.
const removalTimeout = time.Minute

// RemoveEnded deletes the rows of ended pauses whenever [Table.Pauses] has found one, until ctx is canceled. It
// logs a failure, and the next read then causes another attempt.
func (t *Table) RemoveEnded(ctx context.Context, logger watermill.LoggerAdapter) {
	for {
		select {
		case <-t.foundEnded:
		case <-ctx.Done():
			return
		}

		if err := t.removeEndedOnce(uow.Detach(ctx)); err != nil && ctx.Err() == nil {
			logEndedPauseNotDeleted.LogRepeating(logger, err, watermill.LogFields{"box": t.box, "err": err.Error()})
		}
	}
}

func (t *Table) removeEndedOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()

	list, now, err := t.read(ctx)
	if err != nil {
		return err
	}

	for _, p := range list {
		if !hasEnded(p, now) {
			continue
		}

		// A pause that has replaced p since the read stays.
		if err := t.update(ctx, p.Name, unchanged); err != nil {
			return err
		}
	}

	return nil
}

// UnreportedTime returns how much of the last period belongs to a pause of name that has ended, but that has not been
// deleted and reported to [Table.OnEnd] yet.
func (t *Table) UnreportedTime(ctx context.Context, name string, period time.Duration) (time.Duration, error) {
	list, now, err := t.read(ctx)
	if err != nil {
		return 0, err
	}

	p, found := Find(list, name)
	if !found || !hasEnded(p, now) {
		return 0, nil
	}

	length := p.Until.Sub(p.Since)
	periodBeforeEnd := period - now.Sub(p.Until)
	return max(0, min(length, periodBeforeEnd)), nil
}
