package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// selecting returns the parameters that select the messages 1 to n.
func selecting(n int) string {
	var params strings.Builder
	for seq := 1; seq <= n; seq++ {
		fmt.Fprintf(&params, "&seq=%d", seq)
	}
	return params.String()
}

// dieMany adds the dead messages 1 to n on any database.
func (b *bench) dieMany(t *testing.T, n int) {
	t.Helper()
	for i := range n {
		b.die(t, "billing", fmt.Sprint("m-", i+1), "no rate")
	}
}

func TestConfirmationCountsOnlyTheMessagesThatItWillChange(t *testing.T) {
	// The sizes are within the sample, beyond it, and beyond the limit for reading each message by itself.
	for _, size := range []int{3, 7, 150} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			onEach(t, func(t *testing.T, b *bench) {
				b.dieMany(t, size)
				confirm := "confirm?box=inbox&action=discard" + selecting(size)

				_, err := b.inbox.DiscardDead(t.Context(), 1, int64(size))
				require.NoError(t, err)

				page := b.get(t, confirm, http.StatusOK)
				require.Contains(t, page, fmt.Sprintf("Discard <strong>%d</strong>", size-2))
				require.Contains(t, page, "2 other selected messages are gone or in another state")

				page = b.post(t, "change", http.StatusOK, append(fields(page), "typed", fmt.Sprint(size-2))...)
				require.Contains(t, page, fmt.Sprintf("<strong>%d</strong> of <strong>%[1]d</strong>", size-2))

				page = b.get(t, confirm, http.StatusOK)
				require.NotContains(t, page, `name="count"`)
				require.Contains(t, page, "Message 2 was not found.")
			})
		})
	}
}

func TestResubmittedConfirmationSparesMessagesThatWereNotConfirmed(t *testing.T) {
	for name, selection := range map[string]string{"selected": selecting(7), "all matching": "&all=1"} {
		t.Run(name, func(t *testing.T) {
			onEach(t, func(t *testing.T, b *bench) {
				b.dieMany(t, 6)
				b.postpone(t, "dies-later", time.Hour)
				time.Sleep(2 * time.Millisecond) // the action selects by age, and SQLite's clock counts milliseconds

				form := fields(b.get(t, "confirm?box=inbox&action=discard"+selection, http.StatusOK))
				b.post(t, "change", http.StatusOK, form...)
				require.Empty(t, b.dead(t))

				_, err := b.inbox.GiveUp(t.Context(), 7)
				require.NoError(t, err)
				b.die(t, "billing", "arrives-later", "no rate")
				page := b.post(t, "change", http.StatusOK, form...)

				require.Contains(t, page, "<strong>0</strong> of")
				require.Equal(t, []string{"dies-later", "arrives-later"}, b.dead(t))
			})
		})
	}
}

// "Retry now" has no confirmation, whereas publishing a scheduled message early needs one.
func TestRetryNowDoesNotPublishAScheduledMessage(t *testing.T) {
	b := onSQLite(t)
	b.unfinished(t)

	page := b.post(t, "change", http.StatusOK,
		"box", "outbox", "action", "retry", "state", "retrying", "seq", b.number(t, "tomorrow"))

	require.Contains(t, page, "was not queued for retry: it is scheduled.")
	require.Equal(t, "scheduled", b.finding(t, "tomorrow").StateName())
}

func TestCancelConfirmationOmitsARequeuedMessage(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.stage(t, "orders", "requeued")
		_, err := b.db.Exec("UPDATE outbox_messages SET state = 'dead', last_error = 'rejected', finished_at = due_at")
		require.NoError(t, err)
		_, err = b.outbox.Requeue(t.Context(), 1)
		require.NoError(t, err)
		b.stage(t, "orders", "new")
		time.Sleep(2 * time.Millisecond) // the list ends at the confirmation, and SQLite's clock counts milliseconds

		page := b.get(t, "confirm?box=outbox&action=cancel&state=pending&all=1", http.StatusOK)

		require.Contains(t, page, "Cancel <strong>1</strong>")
		require.Contains(t, b.post(t, "change", http.StatusOK, fields(page)...), "<strong>1</strong> of <strong>1</strong>")
	})
}

func TestEmptySelectionLeadsBackToTheList(t *testing.T) {
	b := onSQLite(t)

	for name, page := range map[string]string{
		"discard": b.get(t, "confirm?box=inbox&state=dead&topic=orders&action=discard", http.StatusBadRequest),
		"replay":  b.ask(t, b.form(t, "change", "box=inbox&state=dead&topic=orders&action=replay"), http.StatusBadRequest),
	} {
		require.Contains(t, page, "No message is selected", name)
		require.Equal(t, "inbox?state=dead&topic=orders", linkTo(page, "Back to the list"), name)
	}
}
