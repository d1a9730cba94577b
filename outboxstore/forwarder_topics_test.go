package outboxstore_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestC13_FilterIsValidated(t *testing.T) {
	store := newStore(t)
	for filter, want := range map[outboxstore.TopicFilter]string{
		outboxstore.OnlyTopics():                           "is empty",
		outboxstore.OnlyTopics("a", ""):                    "has an empty name",
		outboxstore.OnlyTopics("a.*.b"):                    "allowed only at the end",
		outboxstore.ExceptTopics("a\x00b"):                 "contains a NUL byte",
		outboxstore.ExceptTopics(strings.Repeat("a", 256)): "at most 255",
		outboxstore.ExceptTopics("*"):                      "excludes every topic",
	} {
		_, err := outboxstore.NewForwarder(store, fake.Sink(nil), outboxstore.ForwarderConfig{Topics: filter})
		require.ErrorContains(t, err, "ForwarderConfig.Topics")
		require.ErrorContains(t, err, want)
	}

	require.Equal(t, outboxstore.OnlyTopics("a", "b"), outboxstore.OnlyTopics("b", "a", "b"))
	require.Zero(t, outboxstore.ExceptTopics())
}

// filterlessSource builds a new request, which lacks the filter.
type filterlessSource struct{ outboxstore.Source }

func (s filterlessSource) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	return s.Source.Claim(ctx, outboxstore.ClaimRequest{Owner: request.Owner, Limit: request.Limit, Lease: request.Lease})
}

func TestC13_SourceThatIgnoresTheFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		log := testlog.New()
		published := make(fake.Sink, 10)

		_, err := store.AppendOwn(t.Context(),
			outboxstore.Envelope{Topic: "theirs", OrderingKey: "k", Message: message.NewMessage("excluded", nil)},
			outboxstore.Envelope{Topic: "ours", OrderingKey: "k", Message: message.NewMessage("blocked", nil)},
			outboxstore.Envelope{Topic: "ours", Message: message.NewMessage("free", nil)})
		require.NoError(t, err)

		start := time.Now()
		f, err := outboxstore.NewForwarder(filterlessSource{store}, published, outboxstore.ForwarderConfig{
			Topics: outboxstore.OnlyTopics("ours"),
			Logger: log,
		})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		require.NoError(t, f.Run(ctx))

		require.Len(t, published, 1)
		require.Equal(t, "free", (<-published).UUID)
		summaries := log.Count("info", "outbox_filter_ignored", "theirs", "count=")
		require.Equal(t, 10+summaries, log.Count("info", "outbox_filter_ignored", "theirs"))

		rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Pending})
		require.NoError(t, err)
		require.Len(t, rows, 2)

		for _, row := range rows {
			require.Zero(t, row.Rejections)
			require.True(t, row.Envelope.DueAt.Equal(start))
			require.Less(t, row.Attempt, 50, "the forwarder claims no more often than it polls")
		}
	})
}

func TestC9_CommitWakesEveryForwarderOfAWrappedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		published := make(fake.Sink, 10)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		topics := []string{"a", "b", "c"}
		for _, topic := range topics {
			wrapped := &struct{ outboxstore.Source }{store}
			cfg := outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics(topic)}
			f, err := outboxstore.NewForwarder(wrapped, published, cfg)
			require.NoError(t, err)
			running.Go(func() { assert.NoError(t, f.Run(ctx)) })
		}

		for _, topic := range []string{"a", "b", "c", "c", "c", "a"} {
			synctest.Wait()
			_, err := store.AppendOwn(ctx, newEnvelope(topic, time.Now().String()))
			require.NoError(t, err)
			synctest.Wait() // no time passes, so no forwarder polls
			require.Len(t, published, 1)

			<-published
			time.Sleep(time.Millisecond)
		}
	})
}

// contextDroppingSource claims with a context of its own, as a wrapper that adds a timeout can.
type contextDroppingSource struct{ outboxstore.Source }

func (s contextDroppingSource) Claim(_ context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	return s.Source.Claim(context.Background(), request)
}

func TestC13_FilterSurvivesAWrapperThatDropsTheContext(t *testing.T) {
	store := newStore(t)
	_, err := store.AppendOwn(t.Context(), newEnvelope("theirs", "excluded"), newEnvelope("ours", "selected"))
	require.NoError(t, err)

	published := make(fake.Sink, 2)
	cfg := outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("ours"), Batch: 1}
	f, err := outboxstore.NewForwarder(contextDroppingSource{store}, published, cfg)
	require.NoError(t, err)

	_, err = f.RunOnce(t.Context())
	require.NoError(t, err)

	require.Len(t, published, 1)
	require.Equal(t, "selected", (<-published).UUID)
}
