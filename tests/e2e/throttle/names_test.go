//go:build extended

package throttle

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// The two names of the handler "charge" in the service "pay".
const bareName, prefixedName = "charge", "pay/charge"

var otherName = map[string]string{bareName: prefixedName, prefixedName: bareName}

type addHandler func(*router.Router, *inboxstore.Store)

// runService runs a router until stop is called or the test ends.
func (s *site) runService(cfg router.Config, handlers ...addHandler) (stop func()) {
	store := s.newInbox()
	cfg.Inbox = store
	cfg.Accepted.Poll = 20 * time.Millisecond
	r, err := router.New(cfg, s.log)
	require.NoError(s.t, err)

	for _, add := range handlers {
		add(r, store)
	}

	return testutil.Run(s.t, r)
}

func (s *site) throttledAs(handler, name string) addHandler {
	return func(r *router.Router, store *inboxstore.Store) {
		sub, err := throttle.NewSubscriber(store, throttle.Config{Consumer: name})
		require.NoError(s.t, err)
		r.AddConsumerHandler(handler, name, sub, s.record)
	}
}

func (s *site) unthrottledAs(name string) addHandler {
	return func(r *router.Router, _ *inboxstore.Store) {
		r.AddConsumerHandler(bareName, "payments", router.Configure(fake.NewQueue(1, 1), router.SubscriberConfig{Consumer: name}), s.record)
	}
}

func intakeAs(handler, name, target string, ids ...string) addHandler {
	return func(r *router.Router, store *inboxstore.Store) {
		broker := fake.NewQueue(1, len(ids))
		broker.Send(ids...)
		r.AddConsumerHandler(handler, "payments", router.Configure(broker, router.SubscriberConfig{Consumer: name}), throttle.Intake(store, target, nil))
	}
}

func (s *site) awaitDrained() {
	s.awaitRows(0, "shop_stored WHERE state <> 'processed'")
}

// processAs accepts the messages m0 to m(n-1), and waits until they are handled or skipped.
func (s *site) processAs(name string, n int) {
	list := envelopes("", "", "m", n)
	for i := range list {
		list[i].Consumer = name
	}
	s.accept(list)
	s.awaitDrained()
}

func TestB18_IntakeIsNotAFormerName(t *testing.T) {
	for _, c := range []struct {
		target               string
		newService, recorded bool
	}{{bareName, true, false}, {bareName, false, false}, {bareName, true, true}, {prefixedName, false, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				cfg := router.Config{Service: "pay", NewService: c.newService}
				s.runService(cfg, intakeAs("intake", otherName[c.target], c.target, "m0", "m1"))
				s.awaitRows(2, "shop_stored")

				if c.recorded { // by an earlier release
					_, err := inboxtest.Protocol(s.inbox).NameConsumer(t.Context(), c.target, otherName[c.target])
					require.NoError(t, err)
				}

				s.runService(cfg, s.throttledAs(bareName, c.target))
				s.awaitDrained()
				require.ElementsMatch(t, []string{"m0", "m1"}, s.started())
				require.Equal(t, !c.recorded, s.log.Has("error", "throttle_former_name_ignored"))
			})
		})
	}
}

func TestB18_PauseOfTheIntakeIsNotCopied(t *testing.T) {
	for _, c := range []struct {
		target               string
		newService, together bool
	}{{bareName, true, true}, {bareName, false, true}, {bareName, false, false}, {prefixedName, false, true}, {prefixedName, true, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			s := newSite(t, dialect.SQLite)
			_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: otherName[c.target]})
			require.NoError(t, err)

			handlers := []addHandler{s.throttledAs(bareName, c.target)}
			if c.together {
				handlers = append(handlers, intakeAs("intake", otherName[c.target], c.target))
			}

			s.runService(router.Config{Service: "pay", NewService: c.newService}, handlers...)
			require.Equal(t, 1, s.count("inbox_schema_pauses"))
		})
	}
}

func TestB18_ThrottledConsumerKeepsItsFormerName(t *testing.T) {
	for _, c := range []struct {
		name, explicit string
		renamedEarlier bool
	}{{prefixedName, "", true}, {prefixedName, "", false}, {bareName, bareName, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				stop := s.runService(router.Config{}, s.unthrottledAs(otherName[c.name]))
				s.processAs(otherName[c.name], 1)
				stop()

				if c.renamedEarlier {
					renamed := router.Config{Service: "pay", AcceptWarnings: []string{"service_has_unprefixed_rows"}}
					s.runService(renamed, s.unthrottledAs(c.explicit))()
				}

				accepted := []string{"database_can_lose_messages", "service_has_unprefixed_rows"}
				s.runService(router.Config{Service: "pay", Strict: true, AcceptWarnings: accepted}, s.throttledAs(bareName, c.name))
				s.processAs(c.name, 2)
				require.Equal(t, []string{"m0", "m1"}, s.started())
			})
		})
	}
}

func TestB18_TargetUnderTheIntakesBareNameIsNotAnotherService(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	cfg := router.Config{Service: "pay"}
	stop := s.runService(cfg, s.throttledAs("send", bareName))
	s.processAs(bareName, 1)
	stop()
	s.runService(cfg, s.throttledAs("send", bareName), intakeAs(bareName, "", bareName, "m0", "m1"))
	require.Equal(t, []string{"m0", "m1"}, s.awaitStarts(2))
	require.NotContains(t, s.log.String(), "service_has_unprefixed_rows")
}

// The rows may belong to another service, whose messages the throttled consumer would then skip as duplicates.
func TestB18_UnprefixedRowsFailTheStartupOfAThrottledConsumer(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	stop := s.runService(router.Config{}, s.unthrottledAs(bareName))
	s.processAs(bareName, 1)
	stop()

	store := s.newInbox()
	r, err := router.New(router.Config{Inbox: store, Service: "pay"}, s.log)
	require.NoError(t, err)
	s.throttledAs(bareName, prefixedName)(r, store)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.ErrorContains(t, r.Run(ctx), "service_has_unprefixed_rows")

	s.runService(router.Config{Service: "pay", NewService: true}, s.throttledAs(bareName, prefixedName))
	s.processAs(prefixedName, 1)
	require.Equal(t, []string{"m0", "m0"}, s.started(), "each service handles the message")
}

func TestB18_IntakeUnderTheFormerNameIsNotAnotherService(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	stop := s.runService(router.Config{}, s.unthrottledAs(bareName))
	s.processAs(bareName, 1)
	stop()
	_, err := inboxtest.Protocol(s.inbox).NameConsumer(t.Context(), prefixedName, bareName)
	require.NoError(t, err)

	s.runService(router.Config{Service: "pay"}, s.throttledAs(bareName, prefixedName), intakeAs("intake", bareName, prefixedName, "m1"))

	require.Equal(t, []string{"m0", "m1"}, s.awaitStarts(2))
}
