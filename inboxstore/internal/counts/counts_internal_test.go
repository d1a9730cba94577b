package counts

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// fixedCounter returns the given counts, and records the order in which the queues are read.
type fixedCounter struct {
	main, retries outboxstore.Stats
	retrying      int64
	read          []string
}

func (c *fixedCounter) stats(_ context.Context, queue string) (outboxstore.Stats, error) {
	c.read = append(c.read, queue)
	if rowformat.IsRetryQueue(queue) {
		return c.retries, nil
	}
	return c.main, nil
}

func (c *fixedCounter) countRetrying(context.Context, string) (int64, error) { return c.retrying, nil }

func TestC12_CountsOfBothQueuesAreCombined(t *testing.T) {
	for name, test := range map[string]struct {
		counter fixedCounter
		want    Stored
		age     time.Duration
	}{
		"more messages have failed since the first count": {
			counter: fixedCounter{main: outboxstore.Stats{Pending: 2}, retrying: 3},
			want:    Stored{Waiting: 2},
		},
		"a count at the limit stays there": {
			counter: fixedCounter{main: outboxstore.Stats{Pending: outboxstore.StatsLimit}, retrying: 3},
			want:    Stored{Accepted: outboxstore.StatsLimit, Waiting: 3},
		},
		"an accepted message is the most overdue": {
			counter: fixedCounter{main: outboxstore.Stats{OldestAge: time.Hour}, retries: outboxstore.Stats{OldestAge: time.Minute}},
			age:     time.Hour,
		},
		"a retry is the most overdue": {
			counter: fixedCounter{main: outboxstore.Stats{OldestAge: time.Minute}, retries: outboxstore.Stats{OldestAge: time.Hour}},
			age:     time.Hour,
		},
	} {
		t.Run(name, func(t *testing.T) {
			counts, age, err := countStored(t.Context(), &test.counter, "billing")

			require.NoError(t, err)
			require.Equal(t, test.want, counts)
			require.Equal(t, test.age, age)
		})
	}
}

// A replay moves a dead row to the retry queue, so the opposite order could miss it in both counts.
func TestF9_DeadMessagesAreCountedBeforeRetries(t *testing.T) {
	var counter fixedCounter

	_, _, err := countStored(t.Context(), &counter, "billing")

	require.NoError(t, err)
	require.Equal(t, []string{"billing", rowformat.RetryQueue("billing")}, counter.read)
}
