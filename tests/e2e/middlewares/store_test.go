//go:build extended

package middlewares_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// openStore returns an inbox on a new database, whose transactions pass through o. Call it inside the bubble.
func openStore(test *testing.T, t *rapid.T, o *outage) *inboxstore.Store {
	db := testdb.New(sequenceTest{T: test, sequence: t})
	o.Beginner = uow.SQL(db.DB)

	d := dialect.SQLite
	d.Classify = func(err error) dialect.Class {
		if errors.Is(err, errStoreDown) {
			return dialect.Infrastructure
		}
		return dialect.SQLite.Classify(err)
	}

	return inboxstore.New(uow.New(o, d))
}

// sequenceTest is a test whose resources last for one sequence, so that they are released inside its bubble.
type sequenceTest struct {
	*testing.T
	sequence *rapid.T
}

func (s sequenceTest) Cleanup(fn func())                 { s.sequence.Cleanup(fn) }
func (s sequenceTest) Fatalf(format string, args ...any) { s.sequence.Fatalf(format, args...) }

func (s sequenceTest) TempDir() string {
	dir, err := os.MkdirTemp("", "sequence")
	require.NoError(s.sequence, err)
	s.Cleanup(func() { require.NoError(s.sequence, os.RemoveAll(dir)) })
	return dir
}

var errStoreDown = errors.New("connection refused")

// outage is a driver that begins no transaction while down is set.
type outage struct {
	uow.Beginner
	down atomic.Bool
}

// Gate lets the library recognize the pool as a test's, on which it skips heartbeats and idle polls.
func (o *outage) Gate() *connpool.Gate { return o.Beginner.(connpool.Gated).Gate() }

func (o *outage) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	if o.down.Load() {
		return nil, errStoreDown
	}
	return o.Beginner.Begin(ctx, opts)
}

func (o *outage) Ping(ctx context.Context) error {
	if o.down.Load() {
		return errStoreDown
	}
	return o.Beginner.Ping(ctx)
}

func (o *outage) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	if o.down.Load() {
		return nil, errStoreDown
	}
	return o.Beginner.(uow.Looker).Look(ctx, query, args...)
}
