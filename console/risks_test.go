package console_test

import (
	"html"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

const (
	compensatedLabel = `<span class="state s-compensated">compensated</span>`
	succeededLabel   = `<span class="state s-succeeded">succeeded</span>`
	compensatedRisk  = "may repeat what the hook has undone"
	succeededRisk    = "repeats its remote calls"
	replayAsks       = `value="replay" formmethod="get"`
)

// dieWithOutcomes stores the dead messages 1 "failed", 2 "refunded" and 3 "charged" of the consumer billing.
func (b *bench) dieWithOutcomes(t *testing.T) {
	t.Helper()
	for _, id := range []string{"failed", "refunded", "charged"} {
		b.die(t, "billing", id, "no rate")
	}

	inboxtest.Outcome{Compensated: true}.Record(t, b.db, "billing", "refunded")
	inboxtest.Outcome{Succeeded: true}.Record(t, b.db, "billing", "charged")
	time.Sleep(2 * time.Millisecond) // the action selects by age, and SQLite's clock counts milliseconds
}

// includeLink returns the path of a page's link that includes a kind of message.
func includeLink(t *testing.T, page, kind string) string {
	t.Helper()
	match := regexp.MustCompile(`href="[^"]*(confirm\?[^"]*)">Include ` + kind + ` messages`).FindStringSubmatch(page)
	require.NotNil(t, match, page)
	return html.UnescapeString(match[1])
}

func TestE2_ListsLabelTheOutcomeOfDeadMessages(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.dieWithOutcomes(t)

		for _, list := range []string{"inbox?state=dead", "inbox?state=any", "inbox?state=dead&payload=order"} {
			page := b.get(t, list, http.StatusOK)
			require.Regexp(t, `>failed</a>( <span class="state s-dead">dead</span>)?</td>`, page, list)
			require.Regexp(t, `>refunded</a>.*`+compensatedLabel+`</td>`, page, list)
			require.Regexp(t, `>charged</a>.*`+succeededLabel+`</td>`, page, list)
		}

		require.Contains(t, b.get(t, "inbox?state=dead", http.StatusOK), replayAsks)
		require.Contains(t, b.get(t, "find?id=refunded", http.StatusOK), "it was compensated")
		require.Contains(t, b.get(t, "find?id=charged", http.StatusOK), "its handler has succeeded")
	})
}

func TestE2_ReplayByNumberSaysWhatItWouldRepeat(t *testing.T) {
	b := onSQLite(t)
	b.dieWithOutcomes(t)
	require.NotContains(t, b.get(t, "inbox/1", http.StatusOK), replayAsks)

	for _, kind := range []struct{ name, seq, label, risk string }{
		{name: "compensated", seq: "2", label: compensatedLabel, risk: compensatedRisk},
		{name: "succeeded", seq: "3", label: succeededLabel, risk: succeededRisk},
	} {
		t.Run(kind.name, func(t *testing.T) {
			page := b.get(t, "inbox/"+kind.seq, http.StatusOK)
			require.Contains(t, page, kind.label)
			require.Contains(t, page, replayAsks)
			require.Regexp(t, kind.risk+`[^<]*</p>\s*<button>Save and replay`, page)

			question := b.get(t, "confirm?box=inbox&action=replay&seq="+kind.seq, http.StatusOK)
			require.Contains(t, question, "The selection includes <strong>1</strong> "+kind.name+" message.")
			require.Contains(t, question, kind.risk)

			require.Contains(t, b.post(t, "change", http.StatusOK, fields(question)...), "<strong>1</strong> of <strong>1</strong>")
		})
	}

	require.Equal(t, []string{"failed"}, b.dead(t))
}

func TestE2_ReplayOfAllMatchingSkipsOutcomesUntilIncluded(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.die(t, "mail", "unmatched", "no server")
		reused := b.reused(t, "paid", 1)
		b.dieWithOutcomes(t)

		question := b.get(t, "confirm?box=inbox&action=replay&all=1&consumer=billing", http.StatusOK)
		require.Contains(t, question, "Replay <strong>1</strong> message")
		require.Contains(t, question, "The replay skips <strong>1</strong> compensated message.")
		require.Contains(t, question, "The replay skips <strong>1</strong> succeeded message.")

		result := b.post(t, "change", http.StatusOK, fields(question)...)
		require.Contains(t, result, "The replay skipped <strong>1</strong> compensated message.")
		require.Contains(t, result, "The replay skipped <strong>1</strong> succeeded message.")
		require.Equal(t, []string{"unmatched", reused, "refunded", "charged"}, b.dead(t))

		// Each link keeps the filter, and the kinds that are already included.
		question = b.get(t, includeLink(t, result, "compensated"), http.StatusOK)
		require.Contains(t, question, "The selection includes <strong>1</strong> compensated message.")
		require.Contains(t, question, "The replay skips <strong>1</strong> succeeded message.")

		question = b.get(t, includeLink(t, question, "succeeded"), http.StatusOK)
		require.Contains(t, question, "Replay <strong>2</strong> messages")

		b.post(t, "change", http.StatusOK, fields(question)...)
		require.Equal(t, []string{"unmatched", reused}, b.dead(t))
		require.True(t, b.log.Has("info", "action=replay", "included=[succeeded compensated]"), b.log)
	})
}

func TestE2_ReplaySkipsAMessageThatIsCompensatedAfterTheConfirmation(t *testing.T) {
	b := onSQLite(t)
	b.dieWithOutcomes(t)
	question := b.get(t, "confirm?box=inbox&action=replay&all=1", http.StatusOK)

	inboxtest.Outcome{Compensated: true}.Record(t, b.db, "billing", "failed")
	result := b.post(t, "change", http.StatusOK, fields(question)...)

	require.Contains(t, result, "The replay skipped <strong>2</strong> compensated messages.")
	require.Len(t, b.dead(t), 3)
}

func TestE2_ReplayCannotIncludeOtherKinds(t *testing.T) {
	b := onSQLite(t)
	for _, kind := range []string{"reused", "all", ""} {
		b.get(t, "confirm?box=inbox&action=replay&all=1&include="+kind, http.StatusBadRequest)
	}
}

func TestE2_DiscardOfAllMatchingSkipsNoOutcome(t *testing.T) {
	b := onSQLite(t)
	b.dieWithOutcomes(t)

	question := b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusOK)
	b.post(t, "change", http.StatusOK, fields(question)...)

	require.Empty(t, b.dead(t))
}

func TestE2_CancelSaysThatTheHandlerHasSucceeded(t *testing.T) {
	b := onSQLite(t)
	b.postpone(t, "charged", time.Hour)
	inboxtest.Outcome{Succeeded: true}.Record(t, b.db, "billing", "charged")

	question := b.get(t, "confirm?box=inbox&state=retrying&action=cancel&seq=1", http.StatusOK)
	result := b.post(t, "change", http.StatusOK, fields(question)...)

	require.Contains(t, result, "Message 1 was not canceled: its handler has already succeeded")
}
