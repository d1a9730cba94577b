package console_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// modelRow is the part of a stored message that decides which filtered lists have it.
type modelRow struct{ state, lastError string }

// shuffle moves about half of the messages in model to a random state, there and in the table.
// No time reveals the move, as after a reschedule or a late commit.
func (b *bench) shuffle(t *testing.T, random *rand.Rand, table string, model []modelRow) {
	waiting := map[string]string{"inbox_stored": "'accepted'", "outbox_messages": "'pending'"}[table]
	past := b.inSeconds("-600")
	future := b.inSeconds("3600")
	columns := map[string]string{
		"pending":   "rejections = 0, last_error = NULL, finished_at = NULL, state = " + waiting + ", due_at = " + past,
		"scheduled": "rejections = 0, last_error = NULL, finished_at = NULL, state = " + waiting + ", due_at = " + future,
		"retrying":  "rejections = 1, last_error = 'ERROR', finished_at = NULL, state = " + waiting + ", due_at = " + future,
		"dead":      "rejections = 1, last_error = 'ERROR', finished_at = " + past + ", state = 'dead'",
	}

	states := slices.Sorted(maps.Keys(columns))
	moves := map[modelRow][]string{}
	for i := range model {
		if model[i].state == "" || random.IntN(2) == 0 {
			model[i] = modelRow{states[random.IntN(len(states))], []string{"declined", "declined", "timeout"}[random.IntN(3)]}
			moves[model[i]] = append(moves[model[i]], fmt.Sprint(i+1))
		}
	}

	for to, seqs := range moves {
		_, err := b.db.Exec("UPDATE " + table + " SET " + strings.Replace(columns[to.state], "ERROR", to.lastError, 1) + " WHERE seq IN (" + strings.Join(seqs, ",") + ")")
		require.NoError(t, err)
	}
}

// versions returns the state and due time of each message, by number.
func (b *bench) versions(t *testing.T, table string) map[int]string {
	rows, err := b.db.Query("SELECT seq, state || CAST(due_at AS text) FROM " + table)
	require.NoError(t, err)
	defer rows.Close()

	all := map[int]string{}
	for rows.Next() {
		var seq int
		var version string
		require.NoError(t, rows.Scan(&seq, &version))
		all[seq] = version
	}

	require.NoError(t, rows.Err())
	return all
}

// The model: an action changes exactly the messages that match both at its confirmation and when it runs.
func TestE2_ActionChangesOnlyConfirmedMessages(t *testing.T) {
	actions := []string{
		"inbox dead replay", "inbox dead discard", "inbox retrying retry", "inbox retrying give-up", "inbox retrying cancel", "inbox pending cancel", "inbox scheduled cancel",
		"outbox dead replay", "outbox dead discard", "outbox retrying retry", "outbox scheduled retry", "outbox pending cancel", "outbox scheduled cancel",
	}

	for seed, action := range actions {
		box := strings.Fields(action)[0]
		state := strings.Fields(action)[1]
		name := strings.Fields(action)[2]
		for _, filter := range []string{"", "error=declined", "payload=YES&ignore-case=1"} {
			if filter == "error=declined" && state != "dead" && state != "retrying" {
				continue
			}

			t.Run(action+" "+filter, func(t *testing.T) {
				b := onSQLite(t)
				random := rand.New(rand.NewPCG(uint64(seed), uint64(len(filter))))

				table := "outbox_messages"
				consumer := [2]string{}
				if box == "inbox" {
					table = "inbox_stored"
					consumer = [2]string{"consumer, ", "'billing', "}
				}

				model := make([]modelRow, 100)
				b.fill(t, len(model), "INSERT INTO "+table+" ("+consumer[0]+"topic, message_id, payload, metadata, due_at) "+
					"SELECT "+consumer[1]+"'orders', 'm-' || i, CAST(iif(i % 4 = 1, 'no', 'yes') AS BLOB), '{}', 0")

				matching := func() (seqs []int) {
					for i, m := range model {
						if m.state == state && (filter != "error=declined" || m.lastError == "declined") && (!strings.HasPrefix(filter, "payload") || i%4 != 0) {
							seqs = append(seqs, i+1)
						}
					}
					return seqs
				}

				b.shuffle(t, random, table, model)
				confirmed := matching()
				page := b.get(t, fmt.Sprintf("confirm?all=1&box=%s&state=%s&action=%s&%s", box, state, name, filter), http.StatusOK)
				require.Contains(t, page, fmt.Sprintf("<strong>%d</strong> messages", len(confirmed)))

				b.shuffle(t, random, table, model)
				want := slices.DeleteFunc(matching(), func(seq int) bool { return !slices.Contains(confirmed, seq) })
				require.NotEmpty(t, want, "setup")
				require.Less(t, len(want), len(matching()), "setup: a message enters the list")

				before := b.versions(t, table)
				b.post(t, "change", http.StatusOK, fields(page)...)
				after := b.versions(t, table)
				maps.DeleteFunc(before, func(seq int, version string) bool { return after[seq] == version })
				require.Equal(t, want, slices.Sorted(maps.Keys(before)))
			})
		}
	}
}

// outlastSampler lets the console's sampler stop before a test with a fake clock ends. Call it
// first, so that the database is closed by then.
func outlastSampler(t *testing.T) { t.Cleanup(func() { time.Sleep(2 * time.Hour) }) }

// A search that stops at its limit continues in the action, among the messages that were listed.
func TestE2_UnfinishedSearchExcludesLaterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastSampler(t)
		b := slowSearch(t)
		b.fill(t, 20, "INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, rejections, last_error, due_at) "+
			"SELECT 'billing', 'orders', 'm-' || i, CAST('526' AS BLOB), '{}', i % 20, iif(i < 20, 'failed', NULL), "+b.inSeconds("3600"))

		page := b.get(t, "confirm?box=inbox&action=give-up&state=retrying&all=1&payload=526", http.StatusOK)
		require.Contains(t, page, "Counting stopped at a limit")

		_, err := b.db.Exec("UPDATE inbox_stored SET rejections = 1, last_error = 'failed'")
		require.NoError(t, err)

		for len(fields(page)) > 0 {
			page = b.post(t, "change", http.StatusOK, fields(page)...)
		}

		require.Len(t, b.dead(t), 19)
		require.NotContains(t, b.dead(t), "m-20")
	})
}

func TestE2_LongListIsConfirmedInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastSampler(t)
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if slow.Load() && strings.Contains(query, "looked AS MATERIALIZED") {
				return 10 * time.Second // a confirmation lists 51 rows
			}
			return 0
		})

		b.fill(t, 140, "INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) "+
			"SELECT iif(i <= 3 OR i > 138, 'mail', 'other'), 'm-' || i, '', '{}', "+b.inSeconds("3600"))

		confirm := func(path string) string {
			defer slow.Store(false)
			slow.Store(true)
			return b.get(t, path, http.StatusOK)
		}

		page := confirm("confirm?box=outbox&action=retry&state=scheduled&topic=mail&all=1")
		require.Contains(t, page, "covers only 3 of its messages")

		page = b.post(t, "change", http.StatusOK, fields(page)...)
		require.Contains(t, page, "<strong>3</strong> of <strong>3</strong>")

		page = confirm(linkTo(page, "Confirm the rest …"))
		require.Empty(t, fields(page))

		page = b.post(t, "change", http.StatusOK, fields(confirm(linkTo(page, "Continue searching")))...)
		require.Contains(t, page, "<strong>2</strong> of <strong>2</strong>")
		require.Empty(t, linkTo(page, "Confirm the rest …"))
	})
}

// A death that commits after the confirmation can be dated before it.
func TestE2_UnfinishedCountExcludesALateCommit(t *testing.T) {
	for _, action := range []string{"discard", "replay"} {
		synctest.Test(t, func(t *testing.T) {
			b := slowly(t, func(query string) time.Duration {
				if strings.Contains(query, "looked AS MATERIALIZED") {
					return 300 * time.Millisecond
				}
				return 0
			})

			b.fill(t, 70, "INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, last_error, finished_at) "+
				"SELECT 'billing', 'orders', 'm-' || i, '', '{}', 'dead', 'failed', "+b.inSeconds("-3600 - i / 40"))
			_, err := b.db.Exec("UPDATE inbox_stored SET state = 'accepted', finished_at = NULL WHERE seq = 60")
			require.NoError(t, err)

			page := b.get(t, "confirm?box=inbox&all=1&action="+action, http.StatusOK)
			require.Contains(t, page, "<strong>51&#43;</strong>")

			_, err = b.db.Exec("UPDATE inbox_stored SET state = 'dead', finished_at = " + b.inSeconds("-60") + " WHERE seq = 60")
			require.NoError(t, err)
			b.post(t, "change", http.StatusOK, append(fields(page), "typed", "51")...)
			require.Equal(t, []string{"m-60"}, b.dead(t), action)
		})
	}
}

func TestE2_SelectionExcludesAMessageThatWasNotCounted(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "dead", "no rate")
	b.postpone(t, "later", time.Hour)
	page := b.get(t, "confirm?box=inbox&action=discard&seq=1&seq=2", http.StatusOK)
	require.Contains(t, page, "Discard <strong>1</strong> message")

	_, err := b.inbox.GiveUp(t.Context(), 2)
	require.NoError(t, err)
	b.post(t, "change", http.StatusOK, fields(page)...)
	require.Equal(t, []string{"later"}, b.dead(t))
}

func TestE2_ContinuedRetrySkipsAMessageThatFailedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastSampler(t)
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if strings.HasPrefix(query, "UPDATE") && slow.Swap(false) {
				return 16 * time.Second
			}
			return 0
		})

		b.fill(t, 60, "INSERT INTO outbox_messages (topic, message_id, payload, metadata, rejections, last_error, due_at) "+
			"SELECT 'orders', 'm-' || i, '', '{}', 1, 'failed', "+b.inSeconds("600"))
		page := b.get(t, "confirm?box=outbox&action=retry&state=retrying&all=1", http.StatusOK)
		slow.Store(true)

		page = b.post(t, "change", http.StatusOK, fields(page)...)
		require.Contains(t, page, "<button>Continue")
		require.Contains(t, page, `data-reload-as-get="./outbox?state=retrying"`)

		_, err := b.db.Exec("UPDATE outbox_messages SET due_at = " + b.inSeconds("3600"))
		require.NoError(t, err)
		require.Contains(t, b.post(t, "change", http.StatusOK, fields(page)...), "<strong>60</strong> of <strong>60</strong>")
	})
}

func TestE2_DamagedListOfNumbersChangesNothing(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "a", "no rate")
	for _, listed := range []string{"", "!", "AA", "gA", "____________AQ"} {
		b.post(t, "change", http.StatusBadRequest, "box", "inbox", "action", "replay", "all", "1", "listed", listed)
	}
	require.Equal(t, []string{"a"}, b.dead(t))
}
