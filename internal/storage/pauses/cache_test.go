package pauses

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

type slowSource time.Duration

func (s slowSource) Pauses(context.Context) ([]inbox.Pause, error) {
	time.Sleep(time.Duration(s))
	return nil, nil
}

func TestSnapshotReuse(t *testing.T) {
	for name, c := range map[string]struct {
		read        func(*Cache, context.Context) (*Snapshot, error)
		query, wait time.Duration
		reused      bool
	}{
		"a fresh snapshot is reused":              {(*Cache).UsableSnapshot, MaxAge / 4, MaxAge / 2, true},
		"a snapshot's age includes a quick query": {(*Cache).UsableSnapshot, MaxAge / 4, MaxAge * 3 / 4, false},
		"a slow query has a grace period":         {(*Cache).UsableSnapshot, MaxAge, MaxAge - 1, true},
		"a query of half MaxAge is quick":         {(*Cache).UsableSnapshot, MaxAge / 2, MaxAge / 2, false},
		"a query above half MaxAge is slow":       {(*Cache).UsableSnapshot, MaxAge/2 + 1, MaxAge - 1, true},
		"the grace period ends":                   {(*Cache).UsableSnapshot, MaxAge, MaxAge, false},
		"Current ignores the grace period":        {(*Cache).FreshSnapshot, MaxAge, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cache := NewCache(slowSource(c.query))
				first, err := c.read(cache, t.Context())
				require.NoError(t, err)
				time.Sleep(c.wait)
				second, err := c.read(cache, t.Context())
				require.NoError(t, err)
				require.Equal(t, c.reused, first == second, "reused")
			})
		})
	}
}
