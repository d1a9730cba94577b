package forget_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// runHere makes a consumer count as running in this process, as a router does.
func runHere(in *inboxfixture.Inbox, consumer string) (stop func()) {
	return in.Store.Observe(nil, func() []string { return []string{consumer} })
}

func pause(t *testing.T, in *inboxfixture.Inbox, until time.Time) {
	t.Helper()

	_, err := in.Store.Pause(t.Context(), inbox.Pause{Name: inboxfixture.Consumer, Until: until})
	require.NoError(t, err)
}

func resume(t *testing.T, in *inboxfixture.Inbox) {
	_, err := in.Store.Resume(t.Context(), inboxfixture.Consumer)
	assert.NoError(t, err)
}

// requireRejected checks that ForgetProcessed deletes nothing, because the consumer may be running.
func requireRejected(t *testing.T, in *inboxfixture.Inbox, reason string) {
	t.Helper()

	forgotten, err := forget(t, in)
	require.ErrorIs(t, err, inboxstore.ErrConsumerRunning)
	require.ErrorContains(t, err, reason)
	require.Zero(t, forgotten)
}

func requireForgets(t *testing.T, in *inboxfixture.Inbox) {
	t.Helper()

	forgotten, err := forget(t, in)
	require.NoError(t, err)
	require.Positive(t, forgotten)
}

// withProcessed runs test on a fake clock, with an inbox that has one processed message.
func withProcessed(t *testing.T, test func(*testing.T, *inboxfixture.Inbox)) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		insertProcessed(t, in, inboxfixture.Consumer, 1)
		test(t, in)
	})
}

func TestF9_ConsumerOfThisProcessIsLiveUntilItStops(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		defer runHere(in, "shipping")()
		stop := runHere(in, inboxfixture.Consumer)
		requireRejected(t, in, "this process runs it")

		stop()
		requireForgets(t, in)
	})
}

func TestF9_ConsumerOfAnotherProcessIsLiveUntilItsHeartbeatExpires(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		beat := func(host, consumers string) {
			exec(t, in, `INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, seen_at)
				VALUES (?1, '', ?1, '', ?2, 0, ?3)`, host, consumers, time.Now().UnixMicro())
		}
		beat("first", `["billing"]`)
		time.Sleep(24 * time.Second)
		requireRejected(t, in, `host "first"`)

		time.Sleep(2 * time.Second)
		beat("second", `["shipping"]`)
		requireForgets(t, in)
	})
}

func TestF9_ForgettingWaitsUntilAPauseHasReachedAllRouters(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		defer runHere(in, inboxfixture.Consumer)()
		pause(t, in, time.Time{})
		pausedAt := time.Now()
		time.Sleep(2 * time.Second)

		var ageOfPause time.Duration
		_, err := in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, func(int64) { ageOfPause = time.Since(pausedAt) })

		require.NoError(t, err)
		require.Equal(t, 5*time.Second, ageOfPause.Round(time.Second))
	})
}

func TestF9_TimedPauseIsRejected(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		pause(t, in, time.Now().Add(time.Hour))

		requireRejected(t, in, "its pause has an end")
	})
}

func TestF9_ResumeDuringTheWaitIsNoticed(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		pause(t, in, time.Time{})
		time.AfterFunc(time.Second, func() { resume(t, in) })

		requireRejected(t, in, "it was resumed")
	})
}

func TestF9_CanceledWaitDeletesNothing(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		pause(t, in, time.Time{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		forgotten, err := in.Store.ForgetProcessed(ctx, inboxfixture.Consumer, nil)

		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Zero(t, forgotten)
	})
}

func TestF9_ResumeAfterAChunkIsNoticed(t *testing.T) {
	for name, rows := range map[string]int{"before the next chunk": chunkSize + 1, "after the last chunk": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := inboxfixture.New(t)
				insertProcessed(t, in, inboxfixture.Consumer, rows)
				pause(t, in, time.Time{})

				forgotten, err := in.Store.ForgetProcessed(t.Context(), inboxfixture.Consumer, func(int64) { resume(t, in) })

				require.ErrorIs(t, err, inboxstore.ErrConsumerRunning)
				require.EqualValues(t, min(rows, chunkSize), forgotten)
			})
		})
	}
}

func TestF9_FormerNameOfARunningConsumerIsNotForgotten(t *testing.T) {
	withProcessed(t, func(t *testing.T, in *inboxfixture.Inbox) {
		const successor, unrelated = "shop/" + inboxfixture.Consumer, "shop/shipping"
		require.NoError(t, inboxtest.RecordSwitch(t.Context(), in.DB.Work, successor))
		require.NoError(t, inboxtest.RecordSwitch(t.Context(), in.DB.Work, unrelated))
		defer runHere(in, unrelated)()

		stop := runHere(in, successor)
		requireRejected(t, in, "may have had this name before")

		stop()
		requireForgets(t, in)
	})
}
