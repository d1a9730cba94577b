package console_test

import (
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const stateLabel = `class="state s-\w+">(\w+)<`

func TestRescheduledReplayIsScheduled(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.postpone(t, "m", time.Hour)
		b.post(t, "change", http.StatusOK, "box", "inbox", "state", "retrying", "action", "give-up", "seq", b.number(t, "m"))
		b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "seq", b.number(t, "m"))
		found, err := b.inbox.Find(t.Context(), inbox.Lookup{MessageID: "m"})
		require.NoError(t, err)

		_, err = b.inbox.Reschedule(t.Context(), found[0].Consumer, "m", time.Now().Add(time.Hour))
		require.NoError(t, err)

		page := b.get(t, "inbox/"+b.number(t, "m"), http.StatusOK)
		require.Equal(t, []string{"scheduled"}, matches(stateLabel, page))
		require.Contains(t, page, `<p class="status">Scheduled for consumer billing`)
		require.Equal(t, []string{"m"}, b.listed(t, "inbox?state=scheduled"))
		require.Empty(t, b.listed(t, "inbox?state=retrying"))
	})
}

func TestBlockedAndPausedMessagesAreLabeled(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		for _, id := range []string{"first", "second"} {
			_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", OrderingKey: "k", Message: message.NewMessage(id, nil)})
			require.NoError(t, err)
		}
		require.Equal(t, []string{"blocked"}, matches(stateLabel, b.get(t, "outbox?state=pending", http.StatusOK)))
		page := b.get(t, "outbox/"+b.number(t, "second"), http.StatusOK)
		require.Equal(t, []string{"blocked"}, matches(stateLabel, page))
		require.Regexp(t, `<p class="status">Blocked .*; it waits for an earlier message`, page)
		require.Contains(t, page, `value="cancel"`)

		_, err := b.outbox.Pause(t.Context(), inbox.Pause{Name: "orders"})
		require.NoError(t, err)
		require.Equal(t, []string{"paused", "paused"}, matches(`</a> <span `+stateLabel, b.get(t, "outbox?state=pending", http.StatusOK)))

		b.accept(t, "m", time.Time{})
		for _, state := range []string{"blocked", "paused"} {
			require.ElementsMatch(t, []string{"first", "second"}, b.listed(t, "outbox?state="+state))
			require.Equal(t, []string{"m"}, b.listed(t, "inbox?state="+state))
		}
	})
}

func TestGivenUpMessageIsNotDescribedAsBlocked(t *testing.T) {
	b := onSQLite(t)
	b.postpone(t, "m", time.Hour)
	_, err := b.db.Exec("UPDATE inbox_stored SET rejections = 0, last_error = NULL") // it has never failed
	require.NoError(t, err)

	_, err = b.inbox.GiveUp(t.Context(), 1)
	require.NoError(t, err)

	for _, path := range []string{"", "inbox?state=dead", "inbox?state=dead&group=" + url.QueryEscape(msgstate.NeverFailedText), "inbox/1", "find?id=m"} {
		text := textBetween(b.get(t, path, http.StatusOK), "<main", "</main>")
		require.Contains(t, text, msgstate.GivenUp, path)
		require.NotContains(t, text, msgstate.NeverFailedText, path)
	}
}
