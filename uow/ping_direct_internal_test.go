package uow

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// changedPool is a sql.DB without the field connector.
type changedPool struct{ err error }

func (p *changedPool) PingContext(context.Context) error { return p.err }

func TestChangedPoolIsPingedThroughThePool(t *testing.T) {
	pool := &changedPool{errors.New("unavailable")}
	require.ErrorIs(t, pingSQL(health.BypassPool(t.Context()), pool), pool.err)
}
