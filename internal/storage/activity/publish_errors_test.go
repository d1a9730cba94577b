package activity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestMergeGroupsAddsTheCountsAndSpansBothPeriods(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	earlier := inbox.FailureGroup{Dead: 1, Failing: 2, First: at(1), Last: at(3)}
	later := inbox.FailureGroup{Failing: 4, Uncounted: 4, First: at(2), Last: at(4)}
	want := inbox.FailureGroup{Dead: 1, Failing: 6, Uncounted: 4, First: at(1), Last: at(4)}

	require.Equal(t, want, mergeGroups(earlier, later))
	require.Equal(t, want, mergeGroups(later, earlier))
}
