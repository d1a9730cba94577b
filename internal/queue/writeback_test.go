package queue

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

func TestC8_ReleaseRewindsToItsFirstRow(t *testing.T) {
	dueAt := func(due int64) *Row {
		return &Row{Envelope: Envelope{DueAt: time.UnixMicro(due)}}
	}
	e := &Engine{leased: map[int64]*Row{1: dueAt(10), 2: dueAt(30), 3: dueAt(20)}}
	second := e.rewindFor(Lease{Seq: 2})

	require.Equal(t, storage.Rewind{Due: 20, Seq: 2}, second.Union(e.rewindFor(Lease{Seq: 3})))
	require.Zero(t, second.Union(e.rewindFor(Lease{Seq: 4})), "with an unknown row")
}
