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
	link, cut := To(parent), To(parent)
	child, stop := context.WithCancel(link)
	defer stop()
	got, _ := link.Deadline()
	require.Equal(t, deadline, got)
	require.Equal(t, "value", link.Value(key{}))
	require.NoError(t, link.Err())

	cut.Cut()
	<-cut.Done()
	require.ErrorIs(t, cut.Err(), context.Canceled)
	require.Nil(t, cut.Value(key{}))
	require.NoError(t, parent.Err())

	cancel()
	<-child.Done()
}
