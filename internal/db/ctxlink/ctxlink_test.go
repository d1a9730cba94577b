package ctxlink

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLinkFollowsItsParentUntilItIsCut(t *testing.T) {
	type key struct{}
	deadline := time.Now().Add(time.Hour)
	parent, cancel := context.WithDeadline(context.WithValue(t.Context(), key{}, "value"), deadline)
	link := To(parent)
	cut := To(parent)
	child, stop := context.WithCancel(link)
	defer stop()
	got, _ := link.Deadline()
	require.Equal(t, deadline, got)
	require.Equal(t, "value", link.Value(key{}))
	require.NoError(t, link.Err())

	cut.Cut()
	require.Nil(t, cut.Value(key{}))
	require.NoError(t, cut.Err(), "a driver's goroutine can start after the call has ended")
	require.Equal(t, parent.Done(), cut.Done())

	cancel()
	<-child.Done()
	require.ErrorIs(t, cut.Err(), context.Canceled)
}
