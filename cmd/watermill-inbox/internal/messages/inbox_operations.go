package messages

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// This file defines the bulk changes of the inbox. Each command fills in an operation, which says which rows are
// eligible, which method of the store changes them, and what to tell the user. runOperation runs it.

func inboxReplayCommand(app *cli.App) *cobra.Command {
	const long = `Deliver dead messages to their consumer again. The running service handles them. Each message gets
a new number, and its attempt count is reset. If the messages have ordering keys, pause the consumer
until the replay is complete. A message that dies again would otherwise be replayed after later ones.

A row whose ID starts with "reused-" holds a payload that arrived with the ID of another message, so
its replay may repeat that message's effect. Filters and --all skip such rows, and report their count.
To replay such a row, give its number.`

	return inboxOperationCommand(
		app,
		"replay [NUMBER...]",
		"Deliver dead messages to their consumer again",
		long,
		inboxReplay,
	)
}

// inboxReplay returns the operation of the replay command. The edit command also uses it, to explain why a message was
// not changed.
func inboxReplay(db *database.DB) operation {
	return operation{
		promptFormat:            "replay %s",
		participle:              "replayed",
		requiredState:           stateDead,
		isEligible:              isDead,
		removesNumber:           true,
		requiresNumberForReused: true,
		apply:                   db.Inbox.ReplayDead,
		listInboxPage:           deadLister(db),
		changedHint:             pollingHint,
		pauseHint:               pauseHint(db),
		unchangedHint:           "A dead message cannot be replayed while it is locked by a delivery in progress or while a copy of it is retrying. A replay is also refused if the consumer has a deduplication record with the same ID or idempotency key.",
	}
}

func inboxDiscardCommand(app *cli.App) *cobra.Command {
	const long = "Permanently delete dead messages. A deleted message cannot be replayed. For a pending or scheduled\n" +
		"message, use \"inbox cancel\"."

	discard := func(db *database.DB) operation {
		return operation{
			promptFormat:  "permanently delete %s",
			participle:    "deleted",
			requiredState: stateDead,
			// Unlike replay, discard also applies to a dead row whose message the broker has since redelivered, so that
			// the leftover row can be deleted.
			isEligible:    hasDeadRow,
			removesNumber: true,
			apply:         db.Inbox.DiscardDead,
			listInboxPage: deadLister(db),
			unchangedHint: lockedHint,
			cancelHint:    cancelHint("inbox"),
		}
	}

	return inboxOperationCommand(app, "discard [NUMBER...]", "Permanently delete dead messages", long, discard)
}

const lockedHint = "A delivery in progress may have locked the message. Run the command again."

const runningHint = "A running message can be given up once its lease has expired and its handler has no open transaction. If the handler hangs, stop its process."

const pollingHint = "A running service notices the change within about 5 seconds by default."

// pauseHint returns the value of operation.pauseHint. After a replay or retry, the usual hint says that the service
// notices the change within seconds, which would mislead if the consumer is paused. The returned function gets the
// consumers of the selected rows, and returns a line for each one that is paused, or "".
func pauseHint(db *database.DB) func(context.Context, map[string]bool) string {
	return func(ctx context.Context, consumers map[string]bool) string {
		pauses, _ := db.Inbox.Pauses(ctx) // the change has committed, so a hint must not fail the command
		var lines []string
		for _, p := range pauses {
			if consumers[p.Name] {
				lines = append(lines, fmt.Sprintf(`Consumer %q is paused, so its messages wait until you run "inbox resume".`,
					p.Name))
			}
		}
		return strings.Join(lines, "\n")
	}
}

// deadLister returns a function that lists one page of dead messages, for replay and discard.
func deadLister(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]rowStatus, error) {
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]rowStatus, error) {
		rows, err := db.Inbox.ListDead(ctx, f)
		if err != nil {
			return nil, err
		}

		displaced, err := displacedAmong(ctx, db, mapSlice(rows, func(row inboxstore.DeadRow) int64 { return row.Seq })...)
		return mapSlice(rows, func(row inboxstore.DeadRow) rowStatus {
			return rowStatus{
				seq:          row.Seq,
				consumer:     row.Consumer,
				state:        stateDead,
				storedAsDead: true,
				reused:       rowformat.IsReused(row.Envelope.Message.UUID) || displaced[row.Seq],
			}
		}), err
	}
}

// waitingLister returns a function that lists one page of the rows of Store.ListWaiting, for retry and give-up.
//
// A row's state depends on the database's clock, on pauses and on ordering keys. Reading those costs several queries
// for each page, which a large selection cannot afford. From the first full page on, the function therefore reads the
// database's clock only once, and advances that time by the local clock. It also reports blocked and paused messages
// as pending. That changes only the words of the prompt, because neither command selects by those states.
func waitingLister(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]rowStatus, error) {
	// dbTime is the database's time at the local time readAt. Both are zero until a page is full.
	var dbTime, readAt time.Time
	return func(ctx context.Context, f inboxstore.DeadFilter) ([]rowStatus, error) {
		rows, err := db.Inbox.ListWaiting(ctx, f)
		if err != nil {
			return nil, err
		}

		// A short first page is the whole list, so it gets exact states.
		if readAt.IsZero() {
			if len(rows) < f.Limit {
				return waitingStatuses(ctx, db, rows)
			}
			dbTime = waitingTime(ctx, db, rows...)
			readAt = time.Now()
		}

		now := dbTime.Add(time.Since(readAt))
		return mapSlice(rows, func(row inboxstore.WaitingRow) rowStatus {
			due := row.Envelope.DueAt
			finding := inbox.Finding{State: inbox.StateWaiting, Seq: row.Seq, Attempts: row.Attempts, At: due, Now: now}
			return rowStatus{
				seq:              row.Seq,
				consumer:         row.Consumer,
				state:            finding.StateName(),
				canRetryNow:      due.After(now),
				isWaiting:        true,
				hasFailedAttempt: row.Attempts > 0,
			}
		}), nil
	}
}

// retryLister returns a function like that of waitingLister, for retry. Store.RetryNow does not change a message that
// has no stored error, such as a blocked one that was rescheduled. The function therefore clears canRetryNow for such a
// row, as readInboxStatus does for a row that is selected by number.
func retryLister(db *database.DB) func(context.Context, inboxstore.DeadFilter) ([]rowStatus, error) {
	listWaiting := waitingLister(db)

	return func(ctx context.Context, f inboxstore.DeadFilter) ([]rowStatus, error) {
		page, err := listWaiting(ctx, f)
		if err != nil {
			return nil, err
		}

		for i, status := range page {
			if !status.canRetryNow || status.hasFailedAttempt {
				continue
			}

			// Only a rescheduled message gets here, so the extra query is rare. The listed row cannot show whether an
			// error is stored, because ListWaiting reports a placeholder as the error of a blocked message.
			row, err := readStoredRow(ctx, db, status.seq)
			if err != nil {
				return nil, err
			}

			// Outside the retry queue, ListWaiting returns only rows with a stored error, even if its text is empty.
			page[i].canRetryNow = row.LastError != "" || !rowformat.IsRetryQueue(row.Queue)
		}

		return page, nil
	}
}

func inboxRetryCommand(app *cli.App) *cobra.Command {
	const long = `Make retrying messages due now, skipping the rest of their backoff. The running service handles
them. This does not apply to messages that the broker will redeliver, which have no number. For dead
messages, use "inbox replay".

Without --failed, this command also applies to replayed messages that were rescheduled.`

	failed := new(bool)
	retry := func(db *database.DB) operation {
		return operation{
			promptFormat:   "skip the backoff of %s",
			participle:     "retried",
			requiredState:  stateRetrying,
			isEligible:     canRetryNow,
			apply:          db.Inbox.RetryNow,
			listInboxPage:  retryLister(db),
			unchangedHint:  lockedHint,
			changedHint:    pollingHint,
			pauseHint:      pauseHint(db),
			alreadyDueHint: "If a due message is not handled, check that a handler is running for its consumer and topic, and that no earlier message with the same ordering key is blocking it.",
			failedFlag:     failed,
		}
	}

	cmd := inboxOperationCommand(app, "retry [NUMBER...]", "Retry messages now, skipping their backoff", long, retry)
	return withFailedFlag(failed, cmd)
}

func inboxGiveUpCommand(app *cli.App) *cobra.Command {
	const long = `Stop retrying messages and mark them as dead. You can replay them later.

Without --failed, this command also applies to:

  - replayed messages that are still pending
  - messages from a broker that are blocked, paused or scheduled
  - running messages whose lease has expired, if you give their numbers

It does not apply to:

  - running messages whose lease is current, or whose handler has an open transaction
  - messages that the broker will redeliver
  - other messages that were stored with Accept and have never failed

A running message without an error gets the error "given up after its lease had expired".

Any other message that has never failed shows the error "given up before any attempt failed". JSON
error fields and --error use the stored text, "waits behind a failed message of its ordering key".

To see which messages --all selects, run "inbox list --state waiting".`

	failed := new(bool)
	giveUp := func(db *database.DB) operation {
		return operation{
			promptFormat:  "mark %s as dead",
			participle:    "marked as dead",
			requiredState: stateRetrying,
			apply:         db.Inbox.GiveUp,
			listInboxPage: waitingLister(db),
			lastPageFirst: true,
			isEligible:    func(s rowStatus) bool { return s.isWaiting || s.leaseExpired },
			unchangedHint: lockedHint,
			runningHint:   runningHint,
			changedHint:   pollingHint + "\n" + `Run "watermill-inbox inbox list" to see the dead messages.`,
			failedFlag:    failed,
		}
	}

	cmd := inboxOperationCommand(app, "give-up [NUMBER...]", "Stop retrying messages and mark them as dead", long, giveUp)
	return withFailedFlag(failed, cmd)
}

// inboxOperationCommand returns a command that applies the result of newOperation to the inbox
// messages that its numbers or filters select.
//
// The operation's functions are methods of a store, so newOperation runs only once the database is open. It must set
// listInboxPage. The command adds the fields that all inbox operations share: search, pagesByNumber, readStatus and
// listPage.
func inboxOperationCommand(
	app *cli.App,
	use, short, long string,
	newOperation func(*database.DB) operation,
) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long + selectionHelp}
	filter := addInboxFilterFlags(cmd)
	query := addSearchFlags(cmd)
	var all bool
	cmd.Flags().BoolVar(&all, "all", false, "select all messages that this command applies to")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		seqs, err := parseSeqs(args)
		if err != nil {
			return err
		}

		if err := validateSelection(cmd, "consumer", seqs, all); err != nil {
			return err
		}

		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			warnAboutConsumerFilter(ctx, app, db, filter().Consumer)
			o := newOperation(db)
			o.search = newSearcher(app, db, storage.Inbox, *query)
			o.pagesByNumber = true
			o.readStatus = func(ctx context.Context, seq int64) (rowStatus, error) { return readInboxStatus(ctx, db, seq) }

			o.listPage = func(ctx context.Context, after int64) ([]rowStatus, error) {
				f := filter()
				f.After = after
				f.Limit = inboxstore.MaxPage
				return o.listInboxPage(ctx, f)
			}

			return runOperation(ctx, app, cmd, o, seqs)
		})
	}

	return app.WithYesFlag(cmd)
}
