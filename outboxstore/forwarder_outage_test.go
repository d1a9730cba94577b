package outboxstore_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// C6: a message that always breaks the broker connection is retried after the other messages, so they are published.
func TestC6_MessageThatCutsTheConnectionLetsOthersPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newStore(t)

		var cuts, published atomic.Int32
		publisher := fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
			before := cuts.Load()
			time.Sleep(time.Millisecond)

			if messages[0].UUID == "0" {
				cuts.Add(1)
			}

			time.Sleep(time.Millisecond)
			if cuts.Load() != before { // the lost connection fails every message in flight
				return outboxstore.Unavailable(errors.New("the connection is lost"))
			}

			published.Add(1)
			return nil
		})

		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)

		publishOrders(t, source, numberedIDs(100)...)

		stop := runForwarder(t, forwarder)
		time.Sleep(10 * time.Minute)
		assert.EqualValues(t, 99, published.Load())

		stop()

		stats, err := source.Stats(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, stats.Pending, "an outage makes no row dead")
	})
}

// C6: retries do not reset OldestAge, so it reveals a broker outage.
func TestC6_AgeGrowsWhileTheBrokerIsDown(t *testing.T) {
	for rows := range 4 {
		synctest.Test(t, func(t *testing.T) {
			source := newStore(t)
			publisher := fake.PublisherFunc(func(string, ...*message.Message) error {
				return outboxstore.Unavailable(errors.New("no route"))
			})
			forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
			require.NoError(t, err)

			publishOrders(t, source, numberedIDs(rows+1)...)

			stop := runForwarder(t, forwarder)

			for minute := time.Minute; minute < 10*time.Minute; minute += time.Minute {
				time.Sleep(time.Minute)
				stats, err := source.Stats(t.Context())
				require.NoError(t, err)
				require.GreaterOrEqual(t, stats.OldestAge, minute)
			}

			stop()
		})
	}
}

// The logged count includes the current rejection, so it matches the row that the CLI shows.
func TestC5_LogCountsTheRefusal(t *testing.T) {
	source := newStore(t)
	log := testlog.New()
	publisher := fake.PublisherFunc(func(string, ...*message.Message) error {
		return outboxstore.Rejected(errors.New("no"))
	})
	cfg := outboxstore.ForwarderConfig{MaxRejections: 1, Logger: log}
	forwarder, err := outboxstore.NewForwarder(source, publisher, cfg)
	require.NoError(t, err)
	publishOrders(t, source, "m")

	_, err = forwarder.RunOnce(t.Context())
	require.NoError(t, err)

	require.True(t, log.Has("error", "refused too often", "rejections=1"), "%s", log)
}

// C6: rows that always fail delay other rows only briefly, even if the publisher does not classify its errors.
func TestC6_RowsThatAlwaysFailLetOthersPass(t *testing.T) {
	for _, failing := range []int{60, 600} {
		synctest.Test(t, func(t *testing.T) {
			source := newStore(t)

			published := make(chan time.Time, 1)
			publisher := fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
				if messages[0].UUID != "good" {
					return errors.New("no")
				}
				published <- time.Now()
				return nil
			})

			forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
			require.NoError(t, err)

			for i := range failing + 1 {
				msg := message.NewMessage(strconv.Itoa(i), nil)
				if i == failing {
					msg.UUID = "good"
				}
				_, err := source.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: msg})
				require.NoError(t, err)
			}

			began := time.Now()
			stop := runForwarder(t, forwarder)
			assert.Less(t, (<-published).Sub(began), 2*time.Minute) // measured on the fake clock

			stop()
		})
	}
}

// C10: a Publish call that the forwarder cancels at shutdown does not count as a rejection, whichever error it returns.
func TestC10_PublisherWithItsOwnWordsForTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newStore(t)

		begun := make(chan bool)
		publisher := fake.PublisherFunc(func(_ string, messages ...*message.Message) error {
			if messages[0].UUID == "first" {
				return nil
			}
			begun <- true
			<-messages[0].Context().Done()
			return errors.New("the client is closing")
		})

		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{
			Workers:      2,
			DrainTimeout: time.Millisecond,
		})
		require.NoError(t, err)
		stop := runForwarder(t, forwarder)

		_, err = source.AppendOwn(t.Context(), newEnvelope("orders", "held"))
		require.NoError(t, err)
		<-begun

		// A success in the meantime shows that the broker is available, so a failure could count as a rejection.
		_, err = source.AppendOwn(t.Context(), newEnvelope("orders", "first"))
		require.NoError(t, err)

		time.Sleep(time.Second)
		stop()

		rows, err := source.List(t.Context(), outboxstore.Filter{State: outboxstore.Pending})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		assert.Zero(t, rows[0].Rejections)
	})
}

// The short pauses between untried messages are not steps of the outage backoff.
func TestC6_BackoffDoublesAfterTheUntriedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		recovery := time.Now().Add(15 * time.Second)
		source := outboxstore.New(work)

		var published atomic.Int32
		publisher := fake.PublisherFunc(func(string, ...*message.Message) error {
			if time.Now().Before(recovery) {
				return errors.New("connection refused")
			}
			published.Add(1)
			return nil
		})

		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{Workers: 1})
		require.NoError(t, err)

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			for i := range 100 { // ten are tried after each pause
				if err := source.Stage(ctx, "orders", message.NewMessage(strconv.Itoa(i), nil)); err != nil {
					return err
				}
			}
			return nil
		}))

		stop := runForwarder(t, forwarder)
		time.Sleep(30 * time.Second)
		assert.EqualValues(t, 100, published.Load())

		stop()
	})
}
