package routertest

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

// A timedPause is a pause with an end. The end is on the database's clock, so the harness makes the pause older when
// its own clock advances.
type timedPause struct {
	table     *pauses.Table
	name      string
	remaining time.Duration
}

// readTimedPauses returns the timed pauses of consumers and topics.
func (h *Harness) readTimedPauses() (all []timedPause, err error) {
	for _, table := range []*pauses.Table{storeapi.InboxOf(h.Inbox).PauseTable(), storeapi.OutboxOf(h.Outbox).Pauses} {
		remaining, err := table.Remaining(h.ctx)
		if err != nil {
			return nil, err
		}

		for name, d := range remaining {
			all = append(all, timedPause{table: table, name: name, remaining: d})
		}
	}

	return all, nil
}
