package ordering_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// lookupFixture is a driver with one connection. It counts statements, and can intercept the next query.
type lookupFixture struct {
	uow.Beginner
	t                     *testing.T
	db                    *sql.DB
	store                 *inboxstore.Store
	queries, transactions atomic.Int32
	next                  atomic.Pointer[func(context.Context) error]
}

// newLookupFixture returns a store in which an earlier message blocks the ordering key "blocked".
func newLookupFixture(t *testing.T) *lookupFixture {
	db := testdb.New(t).DB
	db.SetMaxOpenConns(1)
	f := &lookupFixture{Beginner: uow.SQL(db, uow.Unprepared()), t: t, db: db}
	f.store = inboxstore.New(uow.New(f, dialect.SQLite))

	earlier := delivery.Postponed{
		Key:         inbox.Key{Consumer: key.Consumer, MessageID: "earlier"},
		Topic:       "t",
		OrderingKey: "blocked",
	}
	_, _, err := inboxtest.Protocol(f.store).Postpone(t.Context(), earlier, func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	f.queries.Store(0)
	f.transactions.Store(0)
	return f
}

func (f *lookupFixture) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	f.transactions.Add(1)
	return f.Beginner.Begin(ctx, opts)
}

func (f *lookupFixture) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	f.queries.Add(1)
	if before := f.next.Swap(nil); before != nil {
		if err := (*before)(ctx); err != nil {
			return nil, err
		}
	}
	return f.db.QueryContext(ctx, query, args...) //nolint:rowserrcheck // the store reads the rows
}

func (f *lookupFixture) intercept(before func(context.Context) error) { f.next.Store(&before) }

// hold starts a call whose query runs until release is called.
func (f *lookupFixture) hold() (release func()) {
	released := make(chan struct{})
	f.intercept(func(context.Context) error { <-released; return nil })
	result := f.start(f.t.Context(), "free", redelivery)
	return func() {
		close(released)
		require.NoError(f.t, <-result)
		synctest.Wait()
	}
}

// start calls Behind without letting it store the message, and returns when the call has finished or is waiting. The result
// is [delivery.ErrBlocked] if the message must wait.
func (f *lookupFixture) start(ctx context.Context, orderingKey string, details delivery.Details) <-chan error {
	if delivery.FromContext(ctx) == nil {
		ctx = f.deliverTo(ctx, f)
	}

	details.Queueing.FailIfBlocked = true
	result := make(chan error, 1)
	go func() {
		postponed := delivery.Postponed{Key: key, Topic: "t", OrderingKey: orderingKey}
		_, _, err := storeapi.InboxOf(f.store).Behind(ctx, postponed, details)
		result <- err
	}()

	synctest.Wait()
	return result
}

func (f *lookupFixture) deliverTo(ctx context.Context, handler any) context.Context {
	return &delivery.Delivery{
		Context: ctx,
		Handler: handler, Subscription: f.t.Context(),
	}
}

// startPair starts a free and a blocked call. The returned function checks their results.
func (f *lookupFixture) startPair() (check func()) {
	free := f.start(f.t.Context(), "free", redelivery)
	blocked := f.start(f.t.Context(), "blocked", redelivery)
	return func() {
		require.NoError(f.t, <-free)
		require.ErrorIs(f.t, <-blocked, delivery.ErrBlocked)
	}
}

// lookupCost is the database work of some calls.
type lookupCost struct{ queries, transactions int32 }

// requireCost checks the work since the last check.
func (f *lookupFixture) requireCost(want lookupCost) {
	f.t.Helper()
	require.Equal(f.t, want, lookupCost{queries: f.queries.Swap(0), transactions: f.transactions.Swap(0)})
}

var redelivery = delivery.Details{Queueing: delivery.BehindOptions{AckIfStoredUnchanged: true}}

func TestB6_SharedLookup(t *testing.T) {
	untilCanceled := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

	for name, test := range map[string]func(*testing.T, *lookupFixture){
		"a lone call costs one query": func(t *testing.T, f *lookupFixture) {
			require.NoError(t, <-f.start(t.Context(), "free", delivery.Details{}))
			require.ErrorIs(t, <-f.start(t.Context(), "blocked", delivery.Details{}), delivery.ErrBlocked)
			require.NoError(t, <-f.start(t.Context(), "free", redelivery))
			require.NoError(t, <-f.start(t.Context(), "", redelivery))

			f.requireCost(lookupCost{queries: 4, transactions: 1}) // only the blocked call needs a transaction
		},
		"calls share the next query, not the running query": func(t *testing.T, f *lookupFixture) {
			release := f.hold()
			check := f.startPair()

			for i := range inboxstore.MaxBatch {
				result := f.start(t.Context(), fmt.Sprint(i), redelivery)
				defer func() { require.NoError(t, <-result) }()
			}

			f.requireCost(lookupCost{queries: 1})
			release()
			check()
			f.requireCost(lookupCost{queries: 3, transactions: 1}) // two groups and the blocked call
		},
		"topic keys are merged": func(t *testing.T, f *lookupFixture) {
			for _, keys := range []struct{ ordering, topic string }{
				{ordering: "free", topic: "blocked"},
				{ordering: "topic", topic: "topic"},
			} {
				details := redelivery
				details.TopicKey = keys.topic
				require.ErrorIs(t, <-f.start(t.Context(), keys.ordering, details), delivery.ErrBlocked)
			}
		},
		"invalid keys and other handlers are separate": func(t *testing.T, f *lookupFixture) {
			defer f.hold()()
			for _, orderingKey := range []string{"\x00", "\xff", strings.Repeat("x", inbox.MaxID+1)} {
				require.Len(t, f.start(t.Context(), orderingKey, redelivery), 1)
			}
			for _, handler := range []any{nil, "other"} {
				require.Len(t, f.start(f.deliverTo(t.Context(), handler), "free", redelivery), 1)
			}
		},
		"the query has no values of one message": func(t *testing.T, f *lookupFixture) {
			type tenantKey struct{}
			release := f.hold()
			f.intercept(func(ctx context.Context) error { assert.Nil(t, ctx.Value(tenantKey{})); return nil })
			f.start(context.WithValue(t.Context(), tenantKey{}, "acme"), "free", redelivery)
			defer f.startPair()()
			release()
		},
		"waiting calls are canceled": func(t *testing.T, f *lookupFixture) {
			defer f.hold()()
			ctx, cancel := context.WithCancel(t.Context())
			first := f.start(ctx, "free", redelivery)
			second := f.start(ctx, "free", redelivery)
			defer f.startPair()()

			cancel()
			require.ErrorIs(t, <-first, context.Canceled)
			require.ErrorIs(t, <-second, context.Canceled)
		},
		"the running call is canceled": func(t *testing.T, f *lookupFixture) {
			release := f.hold()
			f.intercept(untilCanceled)
			ctx, cancel := context.WithCancel(t.Context())
			first := f.start(ctx, "free", redelivery)
			defer f.startPair()()
			release()

			cancel()
			require.ErrorIs(t, <-first, context.Canceled)
		},
		"the query stalls": func(t *testing.T, f *lookupFixture) {
			release := f.hold()
			f.intercept(untilCanceled)
			first := f.start(t.Context(), "free", redelivery)
			checkSameGroup := f.startPair()
			release()

			// Later calls and the rest of the stalled group finish. Only the call that runs the query waits.
			f.startPair()()
			checkSameGroup()
			require.Empty(t, first)
		},
		"the query fails": func(_ *testing.T, f *lookupFixture) {
			release := f.hold()
			f.intercept(func(context.Context) error { return assert.AnError })
			defer f.startPair()()
			release()
		},
		"the driver needs a transaction": func(_ *testing.T, f *lookupFixture) {
			release := f.hold()
			f.intercept(func(context.Context) error { return errors.ErrUnsupported })
			defer f.startPair()()
			release()

			f.requireCost(lookupCost{queries: 3, transactions: 2}) // the shared query and the blocked call
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, newLookupFixture(t))
			})
		})
	}
}

// key identifies the stored message of the fixture.
var key = inbox.Key{Consumer: "c", MessageID: "m"}
