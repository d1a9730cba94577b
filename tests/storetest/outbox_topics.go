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

	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func onTopic(topic, id, key string) outboxstore.Envelope {
	e := keyed(id, key)
	e.Topic = topic
	return e
}

// needsFilter skips the test if a custom store or dialect cannot filter by topic.
func (b *outboxBench) needsFilter(t *testing.T) {
	t.Helper()

	if _, err := outboxstore.NewForwarder(b.OutboxStore, &broker{}, outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("a")}); err != nil {
		require.ErrorContains(t, err, "custom SQL dialect")
		t.Skip("the dialect cannot filter by topic")
	}

	switch b.OutboxStore.(type) {
	case *outboxstore.Store, *outboxstore.Memory:
		return
	}

	b.add(t, onTopic("probe", "probe", ""))
	if len(b.claimOnly(t, storage.ExceptTopics("probe"), 1)) > 0 {
		t.Skip("the store ignores topic filters")
	}

	_, err := b.Complete(t.Context(), leases(b.claim(t, 1)), false)
	require.NoError(t, err)
}

func (b *outboxBench) claimOnly(t *testing.T, filter storage.TopicFilter, limit int) []outboxstore.Claimed {
	t.Helper()
	claimed, err := b.Claim(storage.WithOptions(t.Context(), storage.Options{Filter: filter}), request(limit))
	require.NoError(t, err)
	return claimed
}

func claimSelectsTopics(t *testing.T, b *outboxBench) {
	b.needsFilter(t)
	topics := []string{"orders", "Orders", "orders ", "orders.eu", "ordersXeu", "orders_eu", "ord", `%"\é`, `%"\éa`, `%"\e`}
	for _, topic := range topics {
		b.add(t, onTopic(topic, "unkeyed", ""), onTopic(topic, "keyed", "é "+topic))
	}

	attempts := map[string]int{}
	for _, c := range []struct {
		filter storage.TopicFilter
		want   []string
	}{
		{storage.OnlyTopics("orders"), []string{"orders"}},
		{storage.OnlyTopics("orders.*", "orders_*", "ord"), []string{"orders.eu", "orders_eu", "ord"}},
		{storage.OnlyTopics(`%"\é*`), []string{`%"\é`, `%"\éa`}},
		{storage.ExceptTopics("ord*", `%"\é`), []string{"Orders", `%"\éa`, `%"\e`}},
		{storage.OnlyTopics("orders*").Intersect(storage.ExceptTopics("orders", "orders.*")), []string{"orders ", "ordersXeu", "orders_eu"}},
		{storage.OnlyTopics("none"), nil},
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
		assert.Equal(t, attempts[row.Envelope.Topic], row.Attempt, "an excluded row of %q was leased", row.Envelope.Topic)
	}
}

func excludedRowBlocksItsKey(t *testing.T, b *outboxBench) {
	b.needsFilter(t)
	onlyA := storage.OnlyTopics("a")
	onlyB := storage.OnlyTopics("b")
	b.add(t, onTopic("a", "1", "k"), onTopic("b", "2", "k"), onTopic("a", "3", "k"), onTopic("a", "free", ""))
	assert.Empty(t, b.claimOnly(t, onlyB, 10))

	short := request(10)
	short.Lease = time.Millisecond
	first, err := b.Claim(storage.WithOptions(t.Context(), storage.Options{Filter: onlyA}), short)
	require.NoError(t, err)
	assert.Equal(t, []string{"1", "free"}, ids(first))
	time.Sleep(10 * time.Millisecond) // the leases expire
	assert.Empty(t, b.claimOnly(t, storage.ExceptTopics("a"), 10), "the expired leases belong to an excluded topic")

	_, err = b.Complete(t.Context(), leases(first), true)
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
	b.needsFilter(t)
	var excluded []outboxstore.Envelope
	for i := range 1010 {
		excluded = append(excluded, onTopic("a", fmt.Sprint("keyed ", i), fmt.Sprint("key ", i)))
	}

	for i := range 10 {
		e := onTopic("a", fmt.Sprint("unkeyed ", i), "")
		e.OccurredAt = time.Now().Add(-time.Hour)
		excluded = append(excluded, e)
	}

	b.add(t, excluded...)
	b.add(t, onTopic("b", "unkeyed", ""), onTopic("b", "keyed", "z"))
	assert.Equal(t, []string{"unkeyed", "keyed"}, ids(b.claimOnly(t, storage.OnlyTopics("b"), 2)))
	assert.Equal(t, []string{"unkeyed 0"}, ids(b.claimOnly(t, storage.OnlyTopics("a"), 1)), "each filter has its own scan position")
}

// The forwarders poll too rarely for this test, so it passes only if they are woken.
func forwardersShareKeysInOrder(t *testing.T, b *outboxBench) {
	b.needsFilter(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	all := &broker{}
	topics := []string{"a", "b", "c"}
	for _, own := range topics {
		f, err := outboxstore.NewForwarder(b.OutboxStore, &broker{fail: func(topic string, msg *message.Message) error {
			assert.Equal(t, own, topic)
			return all.Publish(topic, msg)
		}}, outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics(own), Poll: 24 * time.Hour})
		require.NoError(t, err)
		running.Go(func() { assert.NoError(t, f.Run(ctx)) })
	}

	for round := range 3 { // after the first round, the forwarders have finished their initial claims
		b.add(t, onTopic("a", fmt.Sprint("a", round), ""), onTopic("b", fmt.Sprint("b", round), ""), onTopic("c", fmt.Sprint("c", round), ""))
		testutil.EventuallyEqual(t, "a commit to wake every forwarder", 3*(round+1), all.count, patiently)
	}

	var want []string
	var batch []outboxstore.Envelope
	for i := range 9 {
		want = append(want, fmt.Sprint(i))
		batch = append(batch, onTopic(topics[i%3], fmt.Sprint(i), "k"))
	}

	b.add(t, batch...)
	testutil.EventuallyEqual(t, "the key to pass from forwarder to forwarder", 18, all.count, patiently)
	assert.Equal(t, want, all.ids()[9:])
}
