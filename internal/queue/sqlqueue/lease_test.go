package sqlqueue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

func TestReleaseUsesTheFilterOfAClaimsContext(t *testing.T) {
	q := NewOutbox(sqlrun.New(nil), nil)
	now := time.Now()
	orders := storage.OnlyTopics("orders")
	mail := storage.OnlyTopics("mail")
	for _, filter := range []storage.TopicFilter{orders, mail} {
		scan := q.cursors.OfFilter(filter)
		scan.Finish(scan.BeginClaim(now), cursor.FilterResult{Clock: now.UnixMicro()}, now)
	}

	_, err := q.Release(t.Context(), nil)
	require.NoError(t, err)
	require.False(t, q.cursors.OfFilter(orders).BeginClaim(now).Full, "after an empty release")

	// A failed release may have committed, so it rewinds the cursors too.
	release := queue.Release{Lease: queue.Lease{Seq: 1, Receipt: "r"}}
	release.Options.Rewind.Filter = orders
	_, err = q.Release(t.Context(), []queue.Release{release})
	require.Error(t, err)

	require.True(t, q.cursors.OfFilter(orders).BeginClaim(now).Full, "the released topic")
	require.False(t, q.cursors.OfFilter(mail).BeginClaim(now).Full, "an unrelated topic")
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
