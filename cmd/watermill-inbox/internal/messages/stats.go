package messages

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// statsJSON is the output of stats. A count that reaches CountedUpTo is a lower bound.
type statsJSON struct {
	Outbox      outboxStatsJSON  `json:"outbox"`
	Inbox       []inboxStatsJSON `json:"inbox"` // the requested consumers, or all with stored messages
	CountedUpTo int              `json:"counted_up_to"`
}

type outboxStatsJSON struct {
	Pending          int64   `json:"pending"`
	Leased           int64   `json:"leased"`
	Dead             int64   `json:"dead"`
	OldestAgeSeconds float64 `json:"oldest_age_seconds"`
}

type inboxStatsJSON struct {
	Consumer string `json:"consumer"`
	Accepted int64  `json:"accepted"`
	Leased   int64  `json:"leased"`
	Dead     int64  `json:"dead"`
	Waiting  int64  `json:"waiting"` // failed, with a retry scheduled
}

func StatsCommand(app *cli.App) *cobra.Command {
	var consumers []string
	cmd := &cobra.Command{
		Use: "stats", Short: "Count what is to be done, and what is dead", Args: cli.NoArgs,
		Long: `Count what is to be done, and what is dead. Counting stops at 10,000, so it is quick however much there is.

  TO DO       to be published (outbox), or accepted and to be handled (inbox)
  IN WORK     being published or handled right now
  DEAD        failed for good: see "failures"
  TO RETRY    failed, and tried again later: see "inbox list --state waiting"
  OLDEST DUE  for how long the oldest message of the outbox has been due: it grows while none is published

Messages that a consumer takes from its broker and handles at once are not counted: the broker has their number.`,
	}
	cmd.Flags().StringArrayVar(&consumers, "consumer", nil, "only the messages of this consumer; may be repeated")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return database.With(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			s, err := db.Outbox.Stats(ctx)
			if err != nil {
				return err
			}
			result := statsJSON{CountedUpTo: outboxstore.StatsLimit, Inbox: []inboxStatsJSON{}}
			result.Outbox = outboxStatsJSON{Pending: s.Pending, Leased: s.Leased, Dead: s.Dead, OldestAgeSeconds: s.OldestAge.Seconds()}
			if len(consumers) == 0 {
				if consumers, err = db.Inbox.StoredConsumers(ctx); err != nil {
					return err
				}
			}
			for _, consumer := range consumers {
				stored, err := db.Inbox.Stored(ctx, consumer)
				if err != nil {
					return err
				}
				result.Inbox = append(result.Inbox, inboxStatsJSON{consumer, stored.Accepted, stored.Leased, stored.Dead, stored.Waiting})
			}
			return app.Print(result, func(w io.Writer) {
				output.Row(w, "", "TO DO", "IN WORK", "DEAD", "TO RETRY", "OLDEST DUE")
				output.Row(w, "outbox", formatCount(s.Pending), formatCount(s.Leased), formatCount(s.Dead), "", s.OldestAge)
				for _, c := range result.Inbox {
					output.Row(w, "inbox of "+c.Consumer, formatCount(c.Accepted), formatCount(c.Leased), formatCount(c.Dead), formatCount(c.Waiting), "")
				}
			})
		})
	}
	return cmd
}

// formatCount marks a count that reached the limit as a lower bound.
func formatCount(n int64) string {
	if n >= outboxstore.StatsLimit {
		return fmt.Sprintf("≥ %d", n)
	}
	return fmt.Sprint(n)
}
