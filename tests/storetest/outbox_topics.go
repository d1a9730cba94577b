package storetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// onTopic returns the envelope with another topic.
func onTopic(topic string, e outboxstore.Envelope) outboxstore.Envelope {
	e.Topic = topic
	return e
}

// skipWithoutTopicFilter skips the test if a custom dialect cannot filter by topic.
func (b *outboxBench) skipWithoutTopicFilter(t *testing.T) {
	t.Helper()

	filtered := outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("a")}
	if _, err := outboxstore.NewForwarder(b.OutboxStore, &broker{}, filtered); err != nil {
		require.ErrorContains(t, err, "custom SQL dialect")
		t.Skip("the dialect cannot filter by topic")
	}

	if _, isBuiltIn := b.OutboxStore.(*outboxstore.Store); isBuiltIn {
		return
	}

	b.add(t, onTopic("probe", envelope("probe")))
	if len(b.claimOnly(t, storage.ExceptTopics("probe"), 1)) > 0 {
		t.Skip("the store ignores topic filters")
	}

	_, err := b.Complete(t.Context(), leases(b.claimUpTo(t, 1)), deleteRows)
	require.NoError(t, err)
}

func (b *outboxBench) claimOnly(t *testing.T, filter storage.TopicFilter, limit int) []outboxstore.Claimed {
	t.Helper()
	claimed, err := b.Claim(t.Context(), queuetest.WithOptions(claimRequest(limit), storage.ClaimOptions{Filter: filter}))
	require.NoError(t, err)
	return claimed
}

func claimSelectsTopics(t *testing.T, b *outboxBench) {
	b.skipWithoutTopicFilter(t)

	topics := []string{
		"orders",
		"Orders",
		"orders ",
		"orders.eu",
		"ordersXeu",
		"orders_eu",
		"ord",
		`%"\é`,
		`%"\éa`,
		`%"\e`,
	}
	for _, topic := range topics {
		b.add(t, onTopic(topic, envelope("unkeyed")), onTopic(topic, keyed("keyed", "é "+topic)))
	}

	attempts := map[string]int{}
	for _, c := range []struct {
		filter storage.TopicFilter
		want   []string
	}{
		{filter: storage.OnlyTopics("orders"), want: []string{"orders"}},
		{filter: storage.OnlyTopics("orders.*", "orders_*", "ord"), want: []string{"orders.eu", "orders_eu", "ord"}},
		{filter: storage.OnlyTopics(`%"\é*`), want: []string{`%"\é`, `%"\éa`}},
		{filter: storage.ExceptTopics("ord*", `%"\é`), want: []string{"Orders", `%"\éa`, `%"\e`}},
		{
			filter: storage.OnlyTopics("orders*").Intersect(storage.ExceptTopics("orders", "orders.*")),
			want:   []string{"orders ", "ordersXeu", "orders_eu"},
		},
		{filter: storage.OnlyTopics("none"), want: nil},
	} {
		var got []string
		var releases []outboxstore.Release
		for _, row := range b.claimOnly(t, c.filter, 100) {
			got = append(got, row.Envelope.Topic)
			releases = append(releases, outboxstore.Release{Lease: row.Lease})
		}

		assert.ElementsMatch(t, slices.Concat(c.want, c.want), got)
		_, err := b.Release(t.Context(), releases)
		require.NoError(t, err)

		for _, topic := range c.want {
			attempts[topic]++
		}
	}

	rows, err := b.List(t.Context(), outboxstore.Filter{Limit: 100})
	require.NoError(t, err)
	require.Len(t, rows, 2*len(topics))

	for _, row := range rows {
		assert.Equal(t, attempts[row.Envelope.Topic], row.Attempt,
			"an excluded row of %q was leased", row.Envelope.Topic)
	}
}

func excludedRowBlocksItsKey(t *testing.T, b *outboxBench) {
	b.skipWithoutTopicFilter(t)

	onlyA := storage.OnlyTopics("a")
	onlyB := storage.OnlyTopics("b")
	b.add(t,
		onTopic("a", keyed("1", "k")),
		onTopic("b", keyed("2", "k")),
		onTopic("a", keyed("3", "k")),
		onTopic("a", envelope("free")))
	assert.Empty(t, b.claimOnly(t, onlyB, 10))

	short := claimRequest(10)
	short.Lease = time.Millisecond
	first, err := b.Claim(t.Context(), queuetest.WithOptions(short, storage.ClaimOptions{Filter: onlyA}))
	require.NoError(t, err)
	assert.Equal(t, []string{"1", "free"}, ids(first))

	time.Sleep(10 * time.Millisecond) // the leases expire
	assert.Empty(t, b.claimOnly(t, storage.ExceptTopics("a"), 10), "the expired leases belong to an excluded topic")

	_, err = b.Complete(t.Context(), leases(first), retainRows)
	require.NoError(t, err)

	var second []outboxstore.Claimed
	testutil.Eventually(t, "a claim of the key's next row", func() bool {
		second = b.claimOnly(t, onlyB, 10)
		return len(second) > 0
	}, patiently)
	assert.Equal(t, []string{"2"}, ids(second))
	assert.Empty(t, b.claimOnly(t, onlyA, 10))
}

// The excluded rows are older, and have more keys than an unfiltered claim scans in one statement.
func claimPassesExcludedRows(t *testing.T, b *outboxBench) {
	b.skipWithoutTopicFilter(t)

	var excluded []outboxstore.Envelope
	for i := range 1010 {
		excluded = append(excluded, onTopic("a", keyed(fmt.Sprint("keyed ", i), fmt.Sprint("key ", i))))
	}

	for i := range 10 {
		e := onTopic("a", envelope(fmt.Sprint("unkeyed ", i)))
		e.OccurredAt = time.Now().Add(-time.Hour)
		excluded = append(excluded, e)
	}

	b.add(t, excluded...)
	b.add(t, onTopic("b", envelope("unkeyed")), onTopic("b", keyed("keyed", "z")))

	assert.Equal(t, []string{"unkeyed", "keyed"}, ids(b.claimOnly(t, storage.OnlyTopics("b"), 2)))
	assert.Equal(t, []string{"unkeyed 0"}, ids(b.claimOnly(t, storage.OnlyTopics("a"), 1)),
		"each filter has its own scan position")
}

// The forwarders poll too rarely for this test, so it passes only if they are woken.
func forwardersShareKeysInOrder(t *testing.T, b *outboxBench) {
	b.skipWithoutTopicFilter(t)

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	all := &broker{}
	topics := []string{"a", "b", "c"}
	for _, own := range topics {
		publisher := &broker{fail: func(topic string, msg *message.Message) error {
			assert.Equal(t, own, topic)
			return all.Publish(topic, msg)
		}}

		cfg := outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics(own), Poll: 24 * time.Hour}
		f, err := outboxstore.NewForwarder(b.OutboxStore, publisher, cfg)
		require.NoError(t, err)
		running.Go(func() { assert.NoError(t, f.Run(ctx)) })
	}

	for round := range 3 { // after the first round, the forwarders have finished their initial claims
		b.add(t,
			onTopic("a", envelope(fmt.Sprint("a", round))),
			onTopic("b", envelope(fmt.Sprint("b", round))),
			onTopic("c", envelope(fmt.Sprint("c", round))))
		testutil.EventuallyEqual(t, "a commit to wake every forwarder", 3*(round+1), all.count, patiently)
	}

	var want []string
	var batch []outboxstore.Envelope
	for i := range 9 {
		want = append(want, fmt.Sprint(i))
		batch = append(batch, onTopic(topics[i%3], keyed(fmt.Sprint(i), "k")))
	}

	b.add(t, batch...)
	testutil.EventuallyEqual(t, "the key to pass from forwarder to forwarder", 18, all.count, patiently)
	assert.Equal(t, want, all.ids()[9:])
}
