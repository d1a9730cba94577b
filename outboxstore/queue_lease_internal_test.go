package outboxstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

func TestReleaseUsesTheFilterOfAClaimsContext(t *testing.T) {
	store := newStore(sqlTable{db: sqlrun.New(nil)}, nil, nil)
	now := time.Now()
	orders := storage.OnlyTopics("orders")
	mail := storage.OnlyTopics("mail")
	for _, filter := range []storage.TopicFilter{orders, mail} {
		scan := store.ordering.cursors.OfFilter(filter)
		scan.Finish(scan.BeginClaim(now), cursor.FilterResult{Clock: now.UnixMicro()}, now)
	}

	_, err := store.Release(t.Context(), nil)
	require.NoError(t, err)
	require.False(t, store.ordering.cursors.OfFilter(orders).BeginClaim(now).Full, "after an empty release")

	// A failed release may have committed, so it rewinds the cursors too.
	release := Release{Lease: Lease{Seq: 1, Receipt: "r"}}
	backend.Set(&release, storage.ReleaseOptions{Rewind: storage.Rewind{Filter: orders}})
	_, err = store.Release(t.Context(), []Release{release})
	require.Error(t, err)

	require.True(t, store.ordering.cursors.OfFilter(orders).BeginClaim(now).Full, "the released topic")
	require.False(t, store.ordering.cursors.OfFilter(mail).BeginClaim(now).Full, "an unrelated topic")
}

func TestCompletionNeedsFewLabels(t *testing.T) {
	var c autocommitChooser
	start := time.Now()
	labels := map[string]bool{}

	for now := start; now.Before(start.AddDate(0, 1, 0)); now = now.Add(time.Minute) {
		name, label := c.choose(completeStatement{forSmallTable: "small", forLargeTable: "large"}, now)
		if name == "large" {
			require.NotContains(t, labels, label, "a label that has missed")
			labels[label] = true
		}

		if name != sqlrun.NoStatement {
			c.recordMiss(label, now)
		}
	}

	require.Len(t, labels, 23)
}
