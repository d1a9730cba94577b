package check

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// overdueAfter is how long a due message may go unclaimed before check assumes that it has no handler.
const overdueAfter = time.Minute

// Backlog returns a check for stored inbox messages that no handler would receive. handlers lists
// the deployed handlers, which the database does not know. If the list is empty, the check instead
// warns about overdue and dead messages.
func Backlog(handlers []string) func(context.Context, *database.DB) []Finding {
	const check = "stored messages"
	return func(ctx context.Context, db *database.DB) (found []Finding) {
		backlog, err := inboxstore.New(db.UnitOfWork).Backlog(ctx)
		if err != nil {
			return []Finding{warn(check, err.Error(), "check the database log")}
		}

		pauses, _ := db.Inbox.Pauses(ctx) // they only refine the causes below
		for _, b := range backlog {
			paused := slices.ContainsFunc(pauses, func(p inbox.Pause) bool { return p.Name == b.Consumer })
			cause := fmt.Sprintf("consumer %q has %d unfinished and %d dead messages", b.Consumer, b.Pending, b.Dead)
			remedy := "run a handler with this consumer name"
			if b.Topic != "" {
				cause += fmt.Sprintf(" from topic %q", b.Topic)
				remedy += " and topic"
			} else { // the consumer's other messages are reported by topic
				cause += " that are not tied to a topic, such as those stored with Accept"
			}

			switch {
			case slices.ContainsFunc(handlers, func(handler string) bool { return handlerReceives(handler, b) }):
				// A deployed handler receives these messages.
				continue

			// The user has listed the handlers, so the missing one is certain. Without that list, the cases below
			// can only look for signs that nothing handles the messages.
			case len(handlers) > 0:
				cause += ", and no --handler matches them"
			case b.Pending > 0 && paused:
				cause += ", and is paused"
				remedy = "see watermill-inbox stats for the reason, and end the pause with watermill-inbox inbox resume"

			// Stalled is how long the consumer's most overdue message has been due, across all of its topics.
			case b.Pending > 0 && b.Stalled > overdueAfter:
				cause = fmt.Sprintf("%s; among all of the consumer's messages, the most overdue has been due for %s",
					cause, b.Stalled.Round(time.Second))
				remedy += ", or look for a failed message that blocks an ordering key; watermill-inbox stats shows whether the consumer is only throttled"
			case b.Dead > 0:
				remedy = "replay or discard the dead messages; to verify that a handler would receive them, list the deployed handlers with --handler"
			default:
				continue
			}

			found = append(found, warn(check, cause, remedy))
		}

		// Without the list of handlers, finding no sign of a problem proves nothing, so no pass is reported.
		if len(found) == 0 && len(handlers) > 0 {
			return []Finding{pass(check)}
		}

		return found
	}
}

// handlerReceives reports whether handler, a value of --handler such as CONSUMER or CONSUMER=TOPIC, would receive the
// messages that b counts. The consumer must match, and so must the topic if both have one.
func handlerReceives(handler string, b inboxstore.Backlog) bool {
	topic, hasTopic := strings.CutPrefix(handler, b.Consumer+"=")
	return handler == b.Consumer || (hasTopic && (b.Topic == "" || topic == b.Topic))
}

// ValidateHandlers validates the values of --handler.
func ValidateHandlers(handlers []string) error {
	for _, handler := range handlers {
		for _, part := range strings.SplitN(handler, "=", 2) {
			if part == "" || part != strings.TrimSpace(part) {
				return cli.Usagef("--handler is %q; use CONSUMER or CONSUMER=TOPIC, without surrounding spaces",
					render.Clean(handler, inbox.MaxID))
			}
		}
	}
	return nil
}
