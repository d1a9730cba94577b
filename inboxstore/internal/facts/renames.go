package facts

import (
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Renames maps the new name of each renamed consumer to the time of that name's first use.
type Renames map[string]time.Time

// IsRowOfFormerName reports whether consumer wrote the row f under its former name. The database does not
// record that name, but it differs from the current name only by a service prefix. Rows written
// after the rename belong to another service. A dead hook's row only deduplicates that hook, so it never qualifies.
func (r Renames) IsRowOfFormerName(consumer string, f Row) bool {
	renamed, ok := r[consumer]
	if !ok || !f.RowTime.Before(renamed) || rowformat.IsDeadHookConsumer(f.Consumer) {
		return false
	}

	return DiffersByService(consumer, f.Consumer)
}

// DiffersByService reports whether one of two consumer names is the other with a service prefix.
func DiffersByService(a, b string) bool {
	return strings.HasSuffix(a, "/"+b) || strings.HasSuffix(b, "/"+a)
}

// RenamedAt reports when c.consumer was replaced by a new name, if one of the message's rows was written before that.
// If several names qualify, it returns the earliest time. If none does, it returns the zero time.
func (c *Message) RenamedAt() (at time.Time) {
	for successor, renamed := range c.Renames {
		precedesRename := func(f Row) bool {
			return f.Consumer == c.Consumer && c.Renames.IsRowOfFormerName(successor, f)
		}
		if slices.ContainsFunc(c.AllConsumers, precedesRename) && (at.IsZero() || renamed.Before(at)) {
			at = renamed
		}
	}
	return at
}

// InboxRowTime returns the time for the inbox row of a canceled message, which is usually now. If c.consumer is a
// former name, the consumer with the new name honors only the inbox rows that precede the rename. The row is then
// dated just before the rename, so that the consumer with the new name skips the message too.
func (c *Message) InboxRowTime() time.Time {
	if renamed := c.RenamedAt(); !renamed.IsZero() {
		return renamed.Add(-time.Microsecond)
	}
	return c.Now
}
