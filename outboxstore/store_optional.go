package outboxstore

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// optionalFeatures holds the features that need the tables of migration 3 or 7. Its fields are nil in an
// inbox queue.
type optionalFeatures struct {
	history *activity.History
	states  *msgstate.Reader

	pauses  *pauses.Table
	cancel  *optional.Feature
	erase   *optional.Feature
	sweeper *optional.Sweeper

	unclassified        *optional.Feature
	unclassifiedSweeper *optional.Sweeper
}

func newOptionalFeatures(work *uow.UnitOfWork) optionalFeatures {
	return optionalFeatures{
		history: activity.NewHistory(work, optional.Outbox),
		states:  msgstate.NewReader(work, optional.Outbox),

		pauses:  pauses.NewTable(work, optional.Outbox),
		cancel:  optional.New(work, "outbox_cancel.sql"),
		erase:   optional.New(work, "outbox_erase.sql"),
		sweeper: new(optional.Sweeper),

		unclassified:        optional.New(work, "outbox_unclassified.sql"),
		unclassifiedSweeper: new(optional.Sweeper),
	}
}

// validateOutbox is like Validate, but also fails for an inbox queue.
func (s *Store) validateOutbox() error {
	if err := s.Validate(); err != nil || s.queue == nil {
		return err
	}
	return fmt.Errorf("outboxstore: %w for an inbox queue; call the method of the inbox store", errors.ErrUnsupported)
}
