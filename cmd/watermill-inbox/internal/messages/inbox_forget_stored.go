package messages

// This file holds the advice of "inbox forget". That command prepares a rebuild, in which a consumer
// handles its messages again after the broker is rewound. It leaves dead and unfinished messages stored.

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// warnAboutRebuildObstacles reports the stored messages that would spoil a rebuild, and how to resolve them. The
// rebuild can skip a message that is stored as dead. An unfinished message is delivered from the database,
// independently of the rewound broker, so it can run before older messages.
//
// It only prints. In stored, Accepted and Leased count the unclaimed and the running messages that the service stored
// with Accept. Waiting counts the unfinished messages from a broker, and the accepted ones that are retrying.
func warnAboutRebuildObstacles(app *cli.App, consumer string, stored inboxstore.Stored) {
	warn := func(n int64, noun, effect string) {
		if n <= 0 {
			return
		}

		count := pluralize(int(n), noun)

		// The store stops counting at StatsLimit.
		if n >= outboxstore.StatsLimit {
			count = "at least " + count
		}
		app.Notef("WARNING: consumer %q has %s, which %s.", consumer, count, effect)
	}

	const overtakes = "can run before the older messages of the rebuild"
	warn(stored.Dead, "dead messages", "the rebuild can skip")
	warn(stored.Waiting, "retrying, blocked, paused or replayed messages", overtakes)
	warn(stored.Accepted, "pending or scheduled messages", "Accept stored and which "+overtakes)
	warn(stored.Leased, "running messages", "Accept stored and which "+overtakes)

	if stored.Dead+stored.Waiting > 0 {
		app.Notef("If the rebuild will redeliver these messages, delete their stored copies before you start the consumer:")

		// discard deletes only dead messages, so give-up must first mark the waiting ones as dead.
		if stored.Waiting > 0 {
			app.Notef("  watermill-inbox inbox give-up --consumer %s", shellQuoteConsumer(consumer))
		}
		app.Notef("  watermill-inbox inbox discard --consumer %s", shellQuoteConsumer(consumer))
		app.Notef("That loses a message that the broker no longer has, or that Accept stored. To retain such a message, select the others by number.")
	}

	if stored.Accepted+stored.Leased > 0 {
		app.Notef("Rewinding the broker does not redeliver accepted messages. If you will send them again, first let the consumer finish them, " +
			"stop it, and repeat this command. Otherwise leave them stored, and rebuild only if their order does not matter.")
	}

	if stored.Waiting+stored.Accepted+stored.Leased > 0 {
		app.Notef("Do not cancel them: the rebuild skips canceled messages.")
	}
}

// shellWord matches a name that a shell takes literally without quotes.
var shellWord = regexp.MustCompile(`^[\w./:-]+$`)

// shellQuoteConsumer formats a consumer's name for a command line that the user can copy into a POSIX shell. It returns
// a placeholder if the name has an unprintable character.
func shellQuoteConsumer(name string) string {
	switch {
	case shellWord.MatchString(name):
		return name
	case strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }):
		return "CONSUMER"
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
