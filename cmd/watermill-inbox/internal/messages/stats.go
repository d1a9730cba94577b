package messages

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// statsJSON is the output of stats.
type statsJSON struct {
	Summary     []summary.Item   `json:"summary"` // empty if nothing needs attention; limited by --consumer
	Outbox      outboxStatsJSON  `json:"outbox"`
	Inbox       []inboxStatsJSON `json:"inbox"`            // the requested consumers, or all with stored messages
	CountedUpTo int              `json:"counted_up_to"`    // 10,000; a count that reaches it is a lower bound
	Pauses      []pauseJSON      `json:"pauses,omitempty"` // --consumer limits those of the inbox
}

// outboxStatsJSON is the outbox's part of the output of stats.
type outboxStatsJSON struct {
	Pending          int64   `json:"pending"`
	Leased           int64   `json:"leased"`
	Dead             int64   `json:"dead"`
	OldestAgeSeconds float64 `json:"oldest_age_seconds"`
}

// inboxStatsJSON counts one consumer's stored messages by state, for the output of stats and inbox forget.
// [inboxstore.Stored] defines the counts.
type inboxStatsJSON struct {
	Consumer string `json:"consumer"`
	Accepted int64  `json:"accepted"`
	Leased   int64  `json:"leased"`
	Dead     int64  `json:"dead"`
	Waiting  int64  `json:"waiting"` // the column RETRYING+BLOCKED
}

func newInboxStatsJSON(consumer string, stored inboxstore.Stored) inboxStatsJSON {
	return inboxStatsJSON{
		Consumer: consumer,
		Accepted: stored.Accepted,
		Leased:   stored.Leased,
		Dead:     stored.Dead,
		Waiting:  stored.Waiting,
	}
}

// StatsCommand returns the stats command.
func StatsCommand(app *cli.App) *cobra.Command {
	var consumers []string
	cmd := &cobra.Command{
		Use:   "stats",
		Short: "Show what needs attention, and count messages",
		Args:  cli.NoArgs,
		Long: `Print the summary of the console's overview: stopped consumers and forwarders, publish errors,
timeouts, dead and retrying messages, old backlog, pauses, throttled consumers and purge lag.

Then count the unfinished and dead messages in the outbox and for each inbox consumer. Counting stops
early to keep the command fast, so a count of 10,000 or more is a lower bound.

The headings are as follows. States that are joined with + are counted together.

  PENDING          due, but not yet claimed by a process
  SCHEDULED        has a future due time, and has not failed
  RUNNING          being published or handled
  RETRYING         has failed and will be delivered again
  BLOCKED          from a broker, and stored during a pause or behind an earlier message with its ordering key
  DEAD             has failed permanently or exhausted its attempts; see "failures"
  OLDEST AGE       how long the oldest unclaimed outbox message has been due

A message from a broker is stored in the inbox when it fails, is blocked or arrives during a pause.
It then counts as RETRYING+BLOCKED whenever it is neither dead nor processed. This includes the time
after a replay and while a retry is running.

A message that the service stored with Accept counts as PENDING while it is blocked.

The broker's backlog is not counted. A failed message that stays in the broker until its retry, as with
watermill-sql, is counted only in the summary.

A last table lists the paused consumers and outbox topics with their ends, if there are any.

The command uses no cache. In JSON output, each line of the summary has one of these kinds:

  - row_security: Row-level security is active for the role on one of the library's tables, so the
    summary and the counts may omit messages. The field detail has the tables and the remedy.
  - no_live_process: All heartbeats of a consumer, of the forwarders or of a router without consumers
    have expired.
  - publish_failing: Outbox messages fail with errors that do not count as rejections.
  - long_running: Stored messages are still running after HandleTimeout. The field detail names the
    three longest runs.
  - timing_out: Three or more deliveries timed out before their handler, the last within 30 seconds.
  - dead, retrying, paused: There are such messages, or pauses.
  - old_backlog: A pending message that no pause holds has been due for over a minute, and its
    consumer is not throttled.
  - throttled: An unpaused consumer has pending messages, and reached a limit in the last 30 seconds.
    The field limit is running, rate, tenant_running or tenant_rate.
  - purge_lag: A row has outlived its retention and Retention.Every by over an hour. This is
    measured every 5 minutes.
  - incomplete: A query failed or timed out, or a read limit may hide failed messages.
  - unknown_process: A consumer has no heartbeat or was active after its heartbeat expired, or no
    router has written a heartbeat.`,
	}

	cmd.Flags().StringArrayVar(&consumers, "consumer", nil,
		"inbox consumer to count; repeatable (default: all with stored messages)")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			return showStats(ctx, app, db, consumers)
		})
	}

	return cmd
}

// showStats prints the summary, the counts and the pauses. If consumers is empty, it counts every
// consumer that has stored messages.
func showStats(ctx context.Context, app *cli.App, db *database.DB, consumers []string) error {
	outbox, err := db.Outbox.Stats(ctx)
	if err != nil {
		return err
	}

	for _, consumer := range consumers {
		warnAboutConsumerFilter(ctx, app, db, consumer)
	}

	result := statsJSON{CountedUpTo: outboxstore.StatsLimit, Inbox: []inboxStatsJSON{}}
	result.Outbox = outboxStatsJSON{
		Pending:          outbox.Pending,
		Leased:           outbox.Leased,
		Dead:             outbox.Dead,
		OldestAgeSeconds: outbox.OldestAge.Seconds(),
	}

	// The pauses and the summary must be read before consumers is filled in below. For them, an empty list means all
	// consumers, including those without stored messages.
	result.Pauses, err = statsPauses(ctx, db, consumers)
	if err != nil {
		return err
	}

	result.Summary, err = readSummary(ctx, db, consumers)
	if err != nil {
		return fmt.Errorf("read the summary: %w", err)
	}

	if len(consumers) == 0 {
		consumers, err = db.Inbox.StoredConsumers(ctx)
		if err != nil {
			return err
		}
	}

	counts, err := db.Inbox.StoredByConsumer(ctx, consumers...)
	if err != nil {
		return err
	}
	for _, consumer := range consumers {
		result.Inbox = append(result.Inbox, newInboxStatsJSON(consumer, counts[consumer]))
	}

	return app.Print(result, func(w io.Writer) {
		writeSummary(w, result.Summary)

		// The outbox counts retrying messages together with pending ones; the inbox does not.
		oldestAge := outbox.OldestAge.Round(time.Millisecond)
		render.Row(w, "", "PENDING+SCHEDULED+RETRYING", "RUNNING", "DEAD", "OLDEST AGE")
		render.Row(
			w,
			"outbox",
			formatCount(outbox.Pending),
			formatCount(outbox.Leased),
			formatCount(outbox.Dead),
			oldestAge,
		)

		if len(result.Inbox) > 0 {
			render.Row(w)
			render.Row(w, "INBOX CONSUMER", "PENDING+SCHEDULED", "RUNNING", "DEAD", "RETRYING+BLOCKED")
		}
		for _, c := range result.Inbox {
			render.Row(
				w,
				c.Consumer,
				formatCount(c.Accepted),
				formatCount(c.Leased),
				formatCount(c.Dead),
				formatCount(c.Waiting),
			)
		}

		writePauses(w, result.Pauses)
	})
}

// statsPauses returns the pauses of the given consumers, or of all consumers if none is given, followed by those of
// the outbox's topics.
func statsPauses(ctx context.Context, db *database.DB, consumers []string) ([]pauseJSON, error) {
	pauses, err := inboxBox.readPauses(ctx, db)
	if err != nil {
		return nil, err
	}

	topics, err := outboxBox.readPauses(ctx, db)
	if err != nil {
		return nil, err
	}

	if len(consumers) > 0 {
		pauses = slices.DeleteFunc(pauses, func(p pauseJSON) bool { return !slices.Contains(consumers, p.Name) })
	}

	return append(pauses, topics...), nil
}

// formatCount marks a count that reached the limit as a lower bound.
func formatCount(n int64) string {
	if n >= outboxstore.StatsLimit {
		return fmt.Sprintf("≥ %d", n)
	}
	return fmt.Sprint(n)
}
