package delivery

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestB16_SummaryAnswersOnlyEarlierMessages(t *testing.T) {
	var s Summaries
	arrived := time.Now()
	now := arrived.Add(time.Second)
	summary := Summary{Keys: map[string]bool{"blocked": true}, IDs: map[string]bool{"dead": true}}
	require.False(t, s.RulesOut(arrived, now, "id", "key"))
	require.Nil(t, s.BeginReadIfDue(now, now), "there is no backlog")
	finish := s.BeginReadIfDue(arrived, now)
	require.Nil(t, s.BeginReadIfDue(arrived, now), "a read is in progress")
	finish(summary)

	require.True(t, s.RulesOut(arrived, now, "id", "key"))
	require.False(t, s.RulesOut(arrived, now, "id", "key", "blocked"))
	require.False(t, s.RulesOut(arrived, now, "dead", "key"))
	require.False(t, s.RulesOut(now, now, "id", "key"), "the message is newer")
	require.False(t, s.RulesOut(arrived, now.Add(maxSummaryAge+1), "id", "key"))

	now = now.Add(summaryInterval)
	finish = s.BeginReadIfDue(arrived, now)
	s.Invalidate()
	finish(summary)
	require.False(t, s.RulesOut(arrived, now, "id", "key"), "a message was stored during the read")

	now = now.Add(summaryInterval)
	s.BeginReadIfDue(arrived, now)(Summary{Keys: summary.Keys})
	require.True(t, s.RulesOut(arrived, now, "", "key"))
	require.False(t, s.RulesOut(arrived, now, "id", "key"), "the IDs are unknown")

	now = now.Add(summaryInterval)
	s.BeginReadIfDue(arrived, now)(Summary{})
	require.False(t, s.RulesOut(arrived, now, "", "key"), "the keys are unknown")
	require.Nil(t, s.BeginReadIfDue(arrived, now.Add(summaryInterval)))
}
