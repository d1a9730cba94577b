//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// hookedPool calls hook before each statement and commit.
type hookedPool struct {
	uow.Beginner
	hook func()
}

type hookedConn struct {
	uow.Conn
	hook func()
}

func (p hookedPool) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := p.Beginner.Begin(ctx, opts)
	return hookedConn{conn, p.hook}, err
}

func (c hookedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.hook()
	return c.Conn.Exec(ctx, query, args...)
}

func (c hookedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.hook()
	return c.Conn.Query(ctx, query, args...)
}

func (c hookedConn) Commit(ctx context.Context) error {
	c.hook()
	return c.Conn.Commit(ctx)
}

var contested = delivery.Postponed{
	Key: inbox.Key{Consumer: "billing", MessageID: "a"}, UUID: "a", Topic: "refunds", Payload: []byte("a"), OrderingKey: "o1", Error: "failed",
}

// transition applies the named operation to the contested message.
func transition(ctx context.Context, s *inboxstore.Store, name string) (err error) {
	only := inboxstore.DeadFilter{Topic: contested.Topic}
	switch name {
	case "block":
		_, _, err = inboxtest.Protocol(s).Behind(ctx, contested)
	case "correct":
		corrected := contested
		corrected.Payload = []byte("corrected")
		_, _, err = inboxtest.Protocol(s).Behind(ctx, corrected)

		// A correction replaces only a message that has failed. The stages store any other under a new ID.
		if errors.Is(err, delivery.ErrIDTaken) {
			corrected.Key.MessageID = "separate"
			_, _, err = inboxtest.Protocol(s).Behind(ctx, corrected)
		}
	case "postpone":
		_, _, err = inboxtest.Protocol(s).Postpone(ctx, contested, func(int) time.Duration { return pause })
	case "give up":
		_, err = s.GiveUpAll(ctx, only)
	case "replay":
		_, err = s.ReplayAllDead(ctx, only)
	case "bury":
		err = inboxtest.Protocol(s).Bury(ctx, inbox.Dead{Consumer: "billing", MessageID: "a", Topic: contested.Topic, Error: "failed", Attempts: 1})
	case "accept":
		_, err = s.AcceptOwn(ctx, inboxstore.Envelope{Consumer: "billing", Topic: contested.Topic, Message: msg("a")})
	}

	return err
}

// The second transition starts before each statement of the first in turn. SQLite is left out, because it has one writer.
func TestB11_InterleavedTransitionsKeepTheMessage(t *testing.T) {
	states := []string{"blocked"}
	firsts := []string{"block"}
	seconds := []string{"give up"}
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		all := []string{"block", "postpone", "give up", "replay", "bury", "accept"}
		states = []string{"blocked", "dead"}
		firsts = all
		seconds = all
	}

	onEngines(t, func(t *testing.T, a *app) {
		for _, state := range states {
			for _, first := range firsts {
				for _, second := range seconds {
					at := 0
					for interleave(a, state, first, second, at) {
						at++
					}
					require.Positive(t, at)
				}
			}
		}
	}, "postgres", "mariadb")
}

// Both serial orders keep the corrected payload, so every interleaving must keep it too.
func TestB11_InterleavedCorrectionIsKept(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		for state, second := range map[string]string{"blocked": "give up", "retrying": "give up", "dead": "replay", "dead after a failure": "replay"} {
			for at := 0; interleave(a, state, "correct", second, at); at++ {
				var rows int
				require.NoError(t, a.db.QueryRowContext(t.Context(), "SELECT count(*) FROM inbox_stored WHERE payload = 'corrected'").Scan(&rows))
				require.Equal(t, 1, rows, "%s before statement %d", second, at)
			}
		}
	}, "postgres", "mariadb")
}

// interleave runs second before statement number at of first. It reports whether first has that many statements.
func interleave(a *app, state, first, second string, at int) bool {
	t, ctx := a.t, a.t.Context()
	require.NoError(t, a.db.Clear())
	a.postpone("orders", ordered("head"), pause)
	require.NoError(t, transition(ctx, a.store, "block"))

	if state == "retrying" || state == "dead after a failure" {
		require.NoError(t, transition(ctx, a.store, "postpone"))
	}
	if state == "dead" || state == "dead after a failure" {
		require.NoError(t, transition(ctx, a.store, "give up"))
	}

	var secondErr error
	statements := 0
	done := make(chan struct{})
	hook := func() {
		statements++
		if statements != at+1 {
			return
		}

		go func() { defer close(done); secondErr = transition(ctx, a.store, second) }()
		select {
		case <-done:
		case <-time.After(100 * time.Millisecond): // it may wait for a lock of first; the result must hold in either order
		}
	}

	firstErr := transition(ctx, inboxstore.New(uow.New(hookedPool{uow.SQL(a.db.DB), hook}, a.store.UnitOfWork().Dialect())), first)
	if statements <= at {
		require.NoError(t, firstErr)
		return false
	}

	<-done
	if first == "correct" && firstErr != nil { // the broker redelivers it
		require.NoError(t, transition(ctx, a.store, first))
	}

	// Either transition can lose the race and fail, but the message must remain beside the head of its key.
	stored := a.stored()
	require.Greater(t, stored.Accepted+stored.Waiting+int64(len(a.dead())), int64(1),
		"%s message lost: %s (error: %v) before statement %d of %s (error: %v)", state, second, secondErr, at, first, firstErr)
	return true
}
