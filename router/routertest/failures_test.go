package routertest_test

import (
	"context"
	"database/sql"
	"go/build"
	"path/filepath"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func withHandler(t testing.TB, cfg ...router.Config) *routertest.Harness {
	h := routertest.New(t, cfg...)
	h.Router.AddConsumerHandler("h", "in", h.Subscriber, (&recorder{failing: "fails"}).handle)
	return h
}

// reuse returns a second unit of work on the database of h.
func reuse(h *routertest.Harness) router.Config {
	return router.Config{UnitOfWork: uow.New(uow.SQL(h.DB), dialect.SQLite)}
}

func TestMisuseFailsTheTest(t *testing.T) {
	t.Parallel()

	for want, test := range map[string]func(testing.TB){
		`no handler subscribes to topic "inn"; add a handler to Router with Harness.Subscriber, or use one of the topics ["in"]`: func(t testing.TB) {
			_ = withHandler(t).Deliver("inn", msg("1"))
		},
		"none may be nil":       func(t testing.TB) { _ = withHandler(t).Deliver("in", nil) },
		"at least one message":  func(t testing.TB) { _ = withHandler(t).Deliver("in") },
		"Advance got -1s":       func(t testing.TB) { _ = withHandler(t).Advance(-time.Second) },
		"pass at most 1":        func(t testing.TB) { routertest.New(t, oneTry, oneTry) },
		"NewService is set":     func(t testing.TB) { routertest.New(t, router.Config{NewService: true}) },
		"is not supported; use": func(t testing.TB) { routertest.New(t, router.Config{UnitOfWork: fake.NewUnitOfWork()}) },
		"another harness":       func(t testing.TB) { routertest.New(t, router.Config{UnitOfWork: routertest.New(t).Work}) },
		"migrate": func(t testing.TB) {
			db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "empty.db"))
			require.NoError(t, err)
			defer db.Close()
			routertest.New(t, router.Config{UnitOfWork: uow.New(uow.SQL(db), dialect.SQLite)})
		},
		"has no function": func(t testing.TB) {
			h := routertest.New(t)
			h.Router.AddConsumerHandler("h", "in", h.Subscriber, nil)
			h.Dead()
		},
		"Batch must be between": func(t testing.TB) { // the router finds this error only when it subscribes
			h := withHandler(t)
			h.Router.Router.AddNoPublisherHandler("embedded", "in", router.Configure(h.Subscriber, router.SubscriberConfig{Batch: -1}), new(recorder).handle)
			_ = h.Deliver("in", msg("1"))
		},
		"do not call Run or Close": func(t testing.TB) {
			h := withHandler(t)
			require.NoError(t, h.Router.Close())
			h.Dead()
		},
		"not from a handler": func(t testing.TB) {
			h := routertest.New(t)
			h.Router.AddConsumerHandler("h", "in", h.Subscriber, func(*message.Message) error { return h.Advance(0) })
			_ = h.Deliver("in", msg("1"))
		},
		`the outbox message "1" is unfinished`: func(t testing.TB) {
			h := routertest.New(t)
			commit(t, h, "out", "1", 0)
			routertest.New(t, reuse(h))
		},
		`the message "fails" of consumer "h" is unfinished`: func(t testing.TB) {
			h := withHandler(t)
			_ = h.Deliver("in", msg("fails"))
			routertest.New(t, reuse(h))
		},
	} {
		assert.Contains(t, runFake(t, test).fatal, want)
	}
}

// A second driver named "sqlite", such as GORM's pure Go driver, would panic at startup.
func TestPackageRegistersNoDriver(t *testing.T) {
	t.Parallel()
	pkg, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	assert.NotContains(t, pkg.Imports, "modernc.org/sqlite")
}

func TestEndlessLoopFailsTheTest(t *testing.T) {
	routertest.SetLimits(t, 5, 10)

	f := runFake(t, func(t testing.TB) {
		h := routertest.New(t)
		h.Router.AddHandler("echo", "in", h.Subscriber, "in", nil, func(*message.Message) ([]*message.Message, error) {
			return []*message.Message{msg(watermill.NewUUID())}, nil
		})
		_ = h.Deliver("in", msg("1"))
	})

	assert.Contains(t, f.fatal, `endless loop: the handlers still produce messages after 5 rounds (last: handler "echo"`)

	f = runFake(t, func(t testing.TB) {
		h := withHandler(t, router.Config{Retry: router.Retry{Pauses: []time.Duration{time.Second}, MaxAttempts: -1}})
		_ = h.Deliver("in", msg("fails"))
		_ = h.Advance(time.Hour)
	})

	assert.Contains(t, f.fatal, `more than 10 deliveries (last: handler "h"`)
}

func TestBlockedHandlerFailsTheTest(t *testing.T) {
	t.Parallel()

	release := make(chan struct{})
	defer close(release)

	f := runFake(t, func(t testing.TB) {
		h := routertest.New(t, router.Config{CloseTimeout: 200 * time.Millisecond})
		h.Router.AddConsumerHandler("h", "in", h.Subscriber, func(*message.Message) error { <-release; return nil })
		_ = h.Deliver("in", msg("1"))
	})

	assert.Contains(t, f.fatal, `handler "h", topic "in", message "1" did not finish within 200ms; check that the handler writes through uow.Tx`)
}

func TestFatalInAHandlerEndsTheTest(t *testing.T) {
	t.Parallel()

	for name, cfg := range map[string]router.SubscriberConfig{"default": {}, "Leased": {Mode: router.Leased}, "Batch": {Batch: 10}} {
		f := runFake(t, func(t testing.TB) {
			h := routertest.New(t)
			h.Router.AddConsumerHandler("h", "in", router.Configure(h.Subscriber, cfg), func(*message.Message) error {
				t.Fatal("assertion; ")
				return nil
			})
			_ = h.Deliver("in", msg("1"))
		})

		assert.Equal(t, `assertion; routertest: the test failed in handler "h", topic "in", message "1"`, f.fatal, name)
	}
}

func TestMessageThatNeverReachesTheHandlerIsAnError(t *testing.T) {
	t.Parallel()
	h := withHandler(t)
	h.Router.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(m *message.Message) { m.SetContext(context.Background()) }))
	require.ErrorContains(t, h.Deliver("in", msg("1")), `message "1": nacked 25 times`)
}

func TestLogsGoToTheTestUntilCleanup(t *testing.T) {
	t.Parallel()

	var h *routertest.Harness
	f := runFake(t, func(t testing.TB) {
		h = withHandler(t)
		_ = h.Deliver("in", msg("fails"))
	})

	assert.Empty(t, f.fatal)
	assert.Contains(t, f.logged(), `event="handler_failed"`)
	assert.NotContains(t, f.logged(), "WARNING")

	h.Router.Logger().Info("too late", nil)
	assert.NotContains(t, f.logged(), "too late")
}
