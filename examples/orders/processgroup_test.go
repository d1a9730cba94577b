package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnexpectedExitWithoutAnErrorIsReported(t *testing.T) {
	consumer := &process{role: billing, log: &logTail{}, exited: make(chan struct{})}
	close(consumer.exited)
	group := &processGroup{members: []*process{consumer}}

	err := group.checkUnexpectedExits()

	require.EqualError(t, err, "the billing process exited unexpectedly: exit status 0\n")
}
