//go:build extended

package throttle

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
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
					_, err := inboxtest.Switch(t.Context(), s.inbox, c.target, otherName[c.target])
					require.NoError(t, err)
				}

				s.runService(cfg, s.throttledAs(bareName, c.target))
				s.awaitDrained()
				require.ElementsMatch(t, []string{"m0", "m1"}, s.started())
			})
		})
	}
}

func TestB18_ThrottledConsumerKeepsItsFormerName(t *testing.T) {
	for _, name := range []string{prefixedName, bareName} {
		t.Run(name, func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, s *site) {
				stop := s.runService(router.Config{}, s.unthrottledAs(otherName[name]))
				s.processAs(otherName[name], 1)
				stop()
				time.Sleep(2 * time.Millisecond) // only rows from before the switch count
				require.NoError(t, inboxtest.RecordSwitch(t.Context(), s.inbox.UnitOfWork(), name))

				accepted := []string{"database_can_lose_messages"}
				s.runService(router.Config{Service: "pay", Strict: true, AcceptWarnings: accepted}, s.throttledAs(bareName, name))
				s.processAs(name, 2)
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
}

func TestB18_IntakeUnderTheFormerNameIsNotAnotherService(t *testing.T) {
	s := newSite(t, dialect.SQLite)
	stop := s.runService(router.Config{}, s.unthrottledAs(bareName))
	s.processAs(bareName, 1)
	stop()
	_, err := inboxtest.Switch(t.Context(), s.inbox, prefixedName, bareName)
	require.NoError(t, err)

	s.runService(router.Config{Service: "pay"}, s.throttledAs(bareName, prefixedName), intakeAs("intake", bareName, prefixedName, "m1"))

	require.Equal(t, []string{"m0", "m1"}, s.awaitStarts(2))
}
