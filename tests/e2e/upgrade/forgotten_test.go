//go:build extended

package upgrade

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// call is a command of the probe for one message. Its target is a consumer or an outbox topic.
type call struct{ name, target, id string }

func (c call) command() []string { return []string{c.name, c.target, c.id} }
func (c call) effect() string    { return c.target + ": " + c.id }

// newMessages returns a call of each kind that hands a message to the library. suffix makes their IDs unique.
func newMessages(suffix string) (calls []call) {
	for _, name := range []string{"Append", "AppendOwn", "Publish"} {
		calls = append(calls, call{name, "receipts", name + suffix})
	}
	for _, name := range []string{"Accept", "AcceptOwn", "webhook"} {
		calls = append(calls, call{name, "billing", name + suffix})
	}
	for _, consumer := range []string{"billing", "shipping"} {
		for _, id := range []string{"succeeding", "failing", "declined"} {
			calls = append(calls, call{"deliver", consumer, id + suffix})
		}
	}
	return calls
}

// D3: the migration cannot detect a process without a heartbeat. If one is left running, each of its calls either fails
// or stores what the new release then handles once.
func TestD3_ForgottenProcessLosesNothing(t *testing.T) {
	t.Parallel()

	t.Run("after calls before the migration", func(t *testing.T) {
		onEveryEngine(t, oldRelease, func(t *testing.T, db *database) { testForgottenProcess(t, db, newMessages(" before")) })
	})
	t.Run("without earlier calls", func(t *testing.T) {
		onEveryEngine(t, oldRelease, func(t *testing.T, db *database) { testForgottenProcess(t, db, nil) })
	})
}

// testForgottenProcess makes the earlier calls before the migration. They fill the process's caches of statements and
// of available tables.
func testForgottenProcess(t *testing.T, db *database, earlier []call) {
	forgotten := oldRelease.start(t, db)
	forgotten.do("break")
	forgotten.do("start", "chain")

	// The caller or the broker repeats a failed call, and only that, when the new release is running.
	var calls, failed []call
	attempt := func(c call) {
		calls = append(calls, c)
		if err := forgotten.try(c.command()...); err != nil {
			t.Logf("%v: %v", c, err)
			failed = append(failed, c)
		}
	}

	for _, c := range earlier {
		attempt(c)
	}
	if len(earlier) > 0 {
		require.Equal(t, []call{{"deliver", "billing", "failing before"}}, failed, "the calls that failed before the migration")
	}

	old := oldRelease.start(t, db)
	withdraw(old, " before")
	old.exit()

	require.NoError(t, migrate.Up(t.Context(), db.DB, db.dialect))
	current := newRelease.start(t, db)
	withdraw(current, " after")

	// The second call for each message is a duplicate.
	for _, c := range slices.Concat(newMessages(" after"), newMessages(" after"), earlier) {
		attempt(c)
	}

	// No result of these calls may revive the message.
	withdrawn := []string{"canceled before", "erased before", "canceled after", "erased after"}
	for _, id := range withdrawn {
		for _, c := range []call{{"deliver", "billing", id}, {"AcceptOwn", "billing", id}, {"webhook", "billing", id}, {"AppendOwn", "receipts", id}} {
			t.Logf("%v: %v", c, forgotten.try(c.command()...))
		}
	}

	// A message takes effect if, and only if, its cancellation has failed.
	var want []string
	for store, cancel := range map[string]call{
		"AcceptOwn": {"inbox.Cancel", "billing", "accepted, to be canceled"},
		"AppendOwn": {"outbox.Cancel", "receipts", "appended, to be canceled"},
	} {
		current.do(store, cancel.target, cancel.id)
		if err := forgotten.try(cancel.command()...); err != nil {
			t.Logf("%v: %v", cancel, err)
			want = append(want, cancel.effect())
			continue
		}
		assert.Equal(t, []string{"canceled"}, statesOf(current, cancel.id), cancel)
	}
	forgotten.do("stop")

	current.do("cli", "inbox", "retry", "--all", "--yes")
	current.do("cli", "inbox", "replay", "--all", "--yes")
	current.do("start", "router")
	for _, c := range failed {
		current.do(c.command()...)
	}
	db.awaitIdle()

	for _, c := range calls {
		if !slices.Contains(want, c.effect()) {
			want = append(want, c.effect())
		}
	}
	assertSameLines(t, want, db.effects(), "the effects")

	// Whatever the forgotten process has stored must also deduplicate.
	for _, c := range calls {
		current.do(c.command()...)
	}
	db.awaitIdle()
	current.do("stop")
	assertSameLines(t, want, db.effects(), "the effects after a repetition of every call")

	for _, suffix := range []string{" before", " after"} {
		assert.Equal(t, []string{"canceled", "canceled"}, statesOf(current, "canceled"+suffix))
		assert.Equal(t, []string{"canceled, erased", "canceled, erased"}, statesOf(current, "erased"+suffix))
	}
}

// withdraw cancels one message and erases another, in both boxes.
func withdraw(p *process, suffix string) {
	for _, id := range []string{"canceled" + suffix, "erased" + suffix} {
		p.do("AcceptOwn", "billing", id)
		p.do("AppendOwn", "receipts", id)
	}

	p.do("inbox.Cancel", "billing", "canceled"+suffix)
	p.do("outbox.Cancel", "receipts", "canceled"+suffix)
	p.do("inbox.Erase", "billing", "erased"+suffix)
	p.do("outbox.Erase", "receipts", "erased"+suffix)
}
