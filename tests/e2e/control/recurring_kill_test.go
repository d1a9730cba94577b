//go:build extended

package control_test

import (
	"database/sql"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const recurringReplicaDSN = "WATERMILL_INBOX_TEST_REPLICA_DSN"

func TestF4_KilledReplicasProduceOneEffectPerTick(t *testing.T) {
	if dsn := os.Getenv(recurringReplicaDSN); dsn != "" {
		recurringReplica(t, dsn)
		return
	}

	testutil.Extended(t)
	t.Parallel()

	d := databases.Fresh(t, "postgres")
	_, err := d.Exec("CREATE TABLE effects (tick timestamptz NOT NULL)") // without a key, to show duplicates
	require.NoError(t, err)

	effects := func() (ticks []time.Time) {
		rows, err := d.Query("SELECT tick FROM effects ORDER BY tick")
		require.NoError(t, err)
		defer rows.Close()

		for rows.Next() {
			var tick time.Time
			require.NoError(t, rows.Scan(&tick))
			ticks = append(ticks, tick.UTC())
		}

		require.NoError(t, rows.Err())
		return ticks
	}

	start := func() (kill func()) {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), recurringReplicaDSN+"="+d.DSN)
		cmd.Stdout = os.Stderr
		cmd.Stderr = os.Stderr
		_, err := cmd.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())

		return func() {
			require.NoError(t, cmd.Process.Kill())
			require.EqualError(t, cmd.Wait(), "signal: killed")
		}
	}

	kills := []func(){start(), start(), start()}
	defer func() {
		for _, kill := range kills {
			kill()
		}
	}()

	testutil.EventuallyNoError(t, "the first effect", func() error { return atLeast(1, len(effects())) })

	random := rand.New(rand.NewPCG(44, 3))
	killed := 0
	for range 8 {
		// Kill just after a tick, while it is being appended, published or handled.
		tick := time.Now().Truncate(time.Second).Add(time.Second)
		time.Sleep(time.Until(tick) + time.Duration(random.IntN(40_000))*time.Microsecond)

		for _, i := range random.Perm(3)[:1+random.IntN(3)] {
			kills[i]()
			kills[i] = start()
			killed++
		}
	}

	end := time.Now().Truncate(time.Second)
	var ticks []time.Time
	testutil.Eventually(t, "the handling of every due tick", func() bool {
		var unfinished bool
		require.NoError(t, d.QueryRow(`SELECT EXISTS (SELECT FROM outbox_messages)
			OR (SELECT done_until FROM outbox_messages_schedules) < $1`, end).Scan(&unfinished))
		ticks = effects()
		return !unfinished
	})

	for ticks[len(ticks)-1].After(end) { // later ticks may still be in progress
		ticks = ticks[:len(ticks)-1]
	}

	recurringRequireEverySecond(t, ticks)
	require.True(t, ticks[len(ticks)-1].Equal(end), "the last tick is missing")

	t.Logf("%d ticks, %d kills", len(ticks), killed)
}

// recurringReplica runs a replica until it is killed or its parent exits.
func recurringReplica(t *testing.T, dsn string) {
	s := storesOf(databases.Open(t, "postgres", dsn))

	// Publish waits for the ack, so a message survives a kill in the outbox.
	broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, watermill.NopLogger{})
	r, err := router.New(router.Config{
		Inbox: s.inbox, Outbox: s.outbox, EnableInbox: router.On,
		Recurring: []router.Recurring{{Name: "beat", Cron: "* * * * * *", Topic: "beats", CatchUp: 1}},
	}, nil)
	require.NoError(t, err)

	r.AddConsumerHandler("count", "beats", broker, func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return err
		}
		tick, _ := router.Tick(msg)
		_, err = tx.ExecContext(msg.Context(), "INSERT INTO effects SELECT $1 FROM pg_sleep(0.01)", tick)
		return err
	})

	runUntilCanceled(t, r)

	// GoChannel drops messages until the handler has subscribed, so the forwarder starts later.
	forwarder := topicForwarder(t, s.outbox, broker, outboxstore.ForwarderConfig{Lease: time.Second, Poll: 100 * time.Millisecond, DeleteForwarded: true})
	topicRun(t, forwarder.Run)
	_, _ = io.Copy(io.Discard, os.Stdin)
}
