package console_test

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The age filter is evaluated at the time of the confirmation page, so confirming late discards no
// additional messages.
func TestE2_AgeCountsFromTheQuestion(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "old", "no rate")
	b.die(t, "billing", "young", "no rate")

	for id, minutes := range map[string]int{"old": 120, "young": 65} { // ten minutes ago, only "old" was older than an hour
		_, err := b.db.Exec(`UPDATE inbox_stored SET finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER) - ?2 * 60000000 WHERE message_id = ?1`, id, minutes)
		require.NoError(t, err)
	}

	asked := time.Now().Add(-10 * time.Minute).UnixMicro()
	b.post(t, "change", http.StatusOK, "box", "inbox", "action", "discard", "all", "1", "older", "1h", "at", fmt.Sprint(asked), "count", "1")
	require.Equal(t, []string{"young"}, b.dead(t))
}

// Discarding a failure group under a topic filter affects only that topic.
func TestE2_GroupKeepsTheTopicOfTheFilter(t *testing.T) {
	b := onSQLite(t)
	for _, topic := range []string{"orders", "refunds"} {
		require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "of-" + topic, Topic: topic, Error: "no rate", Attempts: 1}))
	}

	page := b.get(t, "failures?topic=orders", http.StatusOK)
	require.Contains(t, page, `<td class="n" data-label="Dead">1</td>`)

	link := regexp.MustCompile(`href="\./(confirm\?[^"]*action=discard[^"]*)"`).FindStringSubmatch(page)
	require.NotNil(t, link)

	question := b.get(t, html.UnescapeString(link[1]), http.StatusOK)
	b.post(t, "change", http.StatusOK, fields(question)...)
	require.Equal(t, []string{"of-refunds"}, b.dead(t), "it was not in the group that was shown")
}

// A slow database ends the count early. Discarding more than 100 messages still requires typing the number.
func TestE2_SlowCountStillAsksForTheNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if slow.Load() && strings.Contains(query, "looked AS MATERIALIZED") {
				return 300 * time.Millisecond
			}
			return 0
		})

		b.many(t, 500)
		slow.Store(true)
		question := b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusOK)
		slow.Store(false)

		form := url.Values{}
		pairs := fields(question)
		for i := 0; i < len(pairs); i += 2 {
			form.Add(pairs[i], pairs[i+1])
		}

		b.send(t, b.form(t, "change", form.Encode()))
		require.Len(t, b.dead(t), 500, "no number was typed")
	})
}

// Give-up skips messages that first fail after the confirmation page was shown.
func TestE2_WhatFailsAfterTheQuestionIsNotGivenUp(t *testing.T) {
	b := onSQLite(t)
	fail := func(id string) {
		_, _, err := inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", Error: "no server"},
			func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
	}

	fail("before")
	question := b.get(t, "confirm?box=inbox&state=retrying&action=give-up&all=1", http.StatusOK)
	require.Contains(t, question, "Give up on <strong>1</strong> message ")

	fail("after")
	b.post(t, "change", http.StatusOK, fields(question)...)
	require.Equal(t, []string{"before"}, b.dead(t))
}

// If the database fails during a discard, the page reports how many messages were deleted.
func TestE2_FailureHalfWaySaysWhatWasChanged(t *testing.T) {
	b := onSQLite(t)
	b.many(t, 60)
	_, err := b.db.Exec(`CREATE TRIGGER full BEFORE DELETE ON inbox_stored WHEN old.message_id = 'm-60' BEGIN SELECT RAISE(ABORT, 'disk is full'); END`)
	require.NoError(t, err)
	_, page := b.send(t, b.form(t, "change", "box=inbox&action=discard&all=1&count=60"))
	gone := 60 - len(b.dead(t))
	require.NotZero(t, gone)
	require.Contains(t, page, fmt.Sprintf("<strong>%d</strong> of ", gone))
}

// After 15 s, a bulk change reports its progress and can continue from there.
func TestE2_GoingOn(t *testing.T) {
	t.Run("also within one look", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var changed atomic.Int32
			b := slowly(t, func(query string) time.Duration {
				if strings.Contains(query, "DELETE FROM") && strings.Contains(query, "RETURNING consumer") && changed.Add(1) == 3 { // the chunks have 51, 408 and 1,000 messages
					return 16 * time.Second
				}
				return 0
			})

			b.many(t, 1470)
			var from int64
			require.NoError(t, b.db.QueryRow(`SELECT finished_at FROM inbox_stored WHERE message_id = 'm-1468'`).Scan(&from))
			page := b.post(t, "change", http.StatusOK, "box", "inbox", "action", "discard", "all", "1", "count", "1468", "typed", "1468",
				"from", time.UnixMicro(from).Format(time.RFC3339Nano))
			require.Contains(t, page, "Continue", "it has gone on for %d transactions", changed.Load())

			b.post(t, "change", http.StatusOK, fields(page)...)
			require.ElementsMatch(t, []string{"m-1469", "m-1470"}, b.dead(t), "the continued action must keep the time range")
		})
	})

	t.Run("counts each message once", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var slow atomic.Bool
			b := slowly(t, func(query string) time.Duration {
				if slow.Load() && strings.Contains(query, "SELECT 'a', o.consumer") {
					return 16 * time.Second
				}
				return 0
			})

			b.many(t, 60)
			_, err := b.db.Exec(`UPDATE inbox_stored SET idempotency_key = 'k' WHERE message_id = 'm-1'`)
			require.NoError(t, err)
			_, err = b.db.Exec(`INSERT INTO inbox_messages (state, consumer, message_id, tenant_id, idempotency_key) VALUES ('p', 'billing', 'other', '', 'k')`)
			require.NoError(t, err)

			slow.Store(true)
			page := b.post(t, "change", http.StatusOK, "box", "inbox", "action", "replay", "all", "1")
			slow.Store(false)
			require.Contains(t, page, "Continue")
			require.Contains(t, page, "Message 1 was not replayed: it is still dead.")
			require.Contains(t, b.post(t, "change", http.StatusOK, fields(page)...), "<strong>59</strong> of <strong>60</strong> messages replayed")
		})
	})
}

// "Retry now" retries each message once, even if it fails again while the action is running.
func TestE2_TryNowTriesOnce(t *testing.T) {
	b := onSQLite(t)
	for i := range 60 {
		b.postpone(t, fmt.Sprint("m-", i), 30*time.Minute)
	}

	// The trigger simulates a handler that fails immediately, with a retry delay of one hour.
	_, err := b.db.Exec(`CREATE TRIGGER fails AFTER UPDATE OF due_at ON inbox_stored WHEN new.due_at < old.due_at
		BEGIN UPDATE inbox_stored SET due_at = new.due_at + 3600000000, rejections = rejections + 1 WHERE seq = new.seq; END`)
	require.NoError(t, err)
	question := b.get(t, "confirm?box=inbox&state=retrying&action=retry&all=1", http.StatusOK)
	require.Contains(t, question, "Immediately retry <strong>")
	require.Contains(t, b.post(t, "change", http.StatusOK, fields(question)...), "of <strong>60</strong> messages")
}

// A leased consumer's failed messages stay in its main queue. Like the CLI, the console can retry them
// or give them up.
func TestE2_FailedMessageOfALeasedConsumerCanBeTriedNow(t *testing.T) {
	b := onSQLite(t)
	_, err := b.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Topic: "orders", Message: message.NewMessage("m", []byte("{}"))})
	require.NoError(t, err)
	queue := queuetest.Inbox(b.inbox.UnitOfWork(), "billing")

	claimed, err := queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "worker", Limit: 1, Lease: time.Hour})
	require.NoError(t, err)
	require.Len(t, claimed, 1)

	_, err = queue.Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no server", Allowed: 10, Delay: time.Hour}})
	require.NoError(t, err)
	waiting, err := b.inbox.ListWaiting(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, waiting, 1, "watermill-inbox inbox retry takes it")
	assert.Contains(t, b.get(t, fmt.Sprint("inbox/", waiting[0].Seq), http.StatusOK), "Retry now")
	assert.Contains(t, b.get(t, "confirm?box=inbox&state=retrying&action=retry&all=1", http.StatusOK), "Immediately retry <strong>1</strong>")
}

// A bulk change can continue even if it found no message in its first 15 s.
func TestE2_GoingOnBeforeTheFirstMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if slow.Load() && strings.Contains(query, "looked AS MATERIALIZED") {
				return 16 * time.Second
			}
			return 0
		})

		b.many(t, 60)
		_, err := b.db.Exec(`UPDATE inbox_stored SET last_error = 'no server' WHERE message_id = 'm-60'`) // the oldest dead message
		require.NoError(t, err)
		question := b.get(t, "confirm?box=inbox&action=discard&all=1&error=server", http.StatusOK)
		slow.Store(true)
		page := b.post(t, "change", http.StatusOK, fields(question)...)

		slow.Store(false)
		require.Contains(t, page, "Continue")
		require.Contains(t, b.post(t, "change", http.StatusOK, fields(page)...), "<strong>1</strong> of <strong>1</strong> message discarded")
	})
}

// The server's WriteTimeout must not cut off the result of a change, or the operator would not learn
// how many messages were deleted.
func TestE2_AnswerOutlivesTheWriteTimeout(t *testing.T) {
	b := slowly(t, func(query string) time.Duration {
		if strings.Contains(query, "DELETE FROM") && strings.Contains(query, "RETURNING consumer") {
			return 1500 * time.Millisecond
		}
		return 0
	})

	b.die(t, "billing", "m", "no rate")
	server := httptest.NewUnstartedServer(b.mux)
	server.Config.WriteTimeout = time.Second
	server.Start()
	defer server.Close()

	b.server = server
	response, err := server.Client().Do(b.form(t, "change", "box=inbox&action=discard&seq=1&count=1"))
	require.NoError(t, err, "dead messages left: %v", b.dead(t))
	require.NoError(t, response.Body.Close())
}

// The result page is accurate after a give-up, and after a database error that left some messages unchanged.
func TestE2_WhatIsSaidAfterAChange(t *testing.T) {
	t.Run("given up", func(t *testing.T) {
		b := onSQLite(t)
		b.postpone(t, "m", time.Hour)
		page := b.post(t, "change", http.StatusOK, "box", "inbox", "state", "retrying", "action", "give-up", "all", "1")
		require.Contains(t, page, "<strong>1</strong> of <strong>1</strong> message marked as dead")
		require.NotContains(t, page, "will handle", "dead messages are not handled")
	})

	t.Run("failed half-way", func(t *testing.T) {
		b := onSQLite(t)
		b.many(t, 60)
		_, err := b.db.Exec(`CREATE TRIGGER full BEFORE DELETE ON inbox_stored WHEN old.message_id = 'm-60' BEGIN SELECT RAISE(ABORT, 'disk is full'); END`)
		require.NoError(t, err)
		_, page := b.send(t, b.form(t, "change", "box=inbox&action=discard&all=1&count=60"))
		require.Contains(t, page, "A database error stopped the action")
		require.NotContains(t, page, "not discarded", "a database error says nothing about the state of the other nine")
	})
}
