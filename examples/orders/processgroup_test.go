package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnexpectedExitWithoutAnErrorIsReported(t *testing.T) {
	consumer := &process{role: billing, log: &logTail{}, ended: make(chan struct{})}
	close(consumer.ended)
	group := &processGroup{members: []*process{consumer}}

	err := group.check()

	require.EqualError(t, err, "the billing process exited unexpectedly: exit status 0\n")
}
