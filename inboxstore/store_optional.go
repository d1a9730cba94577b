package inboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// optionalFeatures holds the features that need the tables of migration 3.
type optionalFeatures struct {
	history *activity.History
	states  *msgstate.Reader

	pauses  *pauses.Table
	cancel  *optional.Feature
	erase   *optional.Feature
	grace   *optional.Feature
	sweeper *optional.Sweeper
}

func newOptionalFeatures(work *uow.UnitOfWork) optionalFeatures {
	return optionalFeatures{
		history: activity.NewHistory(work, optional.Inbox),
		states:  msgstate.NewReader(work, optional.Inbox),

		pauses:  pauses.NewTable(work, optional.Inbox),
		cancel:  optional.New(work, "inbox_cancel.sql"),
		erase:   optional.New(work, "inbox_erase.sql"),
		grace:   optional.New(work, "failures.sql"),
		sweeper: new(optional.Sweeper),
	}
}
