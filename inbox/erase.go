package inbox

import (
	"errors"
	"fmt"
)

// Erasure selects the messages whose data a store's Erase method removes. Set MessageID, Tenant or
// both. A message must match every field that is set.
type Erasure struct {
	// MessageID selects the messages with this ID.
	MessageID string
	// Tenant selects the messages of this tenant.
	Tenant string
	// Consumer restricts the inbox's erasure to one consumer. The outbox ignores it.
	Consumer string
	// Topic restricts the outbox's erasure to one topic. The inbox ignores it.
	Topic string
	// DryRun counts the data that would be erased, and changes nothing.
	DryRun bool
}

// Validate checks the erasure and returns all problems joined in one error.
func (e Erasure) Validate() error {
	var errs []error
	if e.MessageID == "" && e.Tenant == "" {
		errs = append(errs, errors.New("inbox: Erasure has neither MessageID nor Tenant; set at least one of them"))
	}
	for _, part := range []struct{ field, value string }{
		{"MessageID", e.MessageID}, {"Tenant", e.Tenant}, {"Consumer", e.Consumer}, {"Topic", e.Topic},
	} {
		if fault := TextFault(part.value, MaxID); fault != "" {
			errs = append(errs, fmt.Errorf("inbox: Erasure.%s %s", part.field, fault))
		}
	}
	return errors.Join(errs...)
}

// EraseResult counts the data that an erasure removed, or that a dry run would remove.
type EraseResult struct {
	// Messages is the number of stored messages, including the originals of edited messages. It
	// does not include messages that were already erased.
	Messages int
	// Canceled is how many of those messages were not yet processed or published. Erasing cancels
	// them, because a message cannot be delivered without its payload.
	Canceled int
	// Errors is the number of error texts that were stored apart from their messages.
	Errors int
}
