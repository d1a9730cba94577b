//go:build extended

package consumers_test

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	renamed = "consumer_possibly_renamed"
	shared  = "consumer_name_shared"
)

// A deployment is one startup of a program.
type deployment struct {
	program

	late           string // a handler that is added after Run
	earlierRelease bool   // writes a heartbeat and inbox rows, but no registration
	idle           bool   // processes no message
	rejectedFor    string // the event that fails the startup, or ""
}

func starts(p program) deployment { return deployment{program: p} }

func rejected(event string, p program) deployment { return deployment{program: p, rejectedFor: event} }

func earlierRelease(p program) deployment { return deployment{program: p, earlierRelease: true} }

func named(name string, p program) program { return p.with(router.Config{Name: name}) }

func service(name string, p program) program { return p.with(router.Config{Service: name}) }

func newService(name string, p program) program {
	return p.with(router.Config{Service: name, NewService: true})
}

func TestMistakesAreRejected(t *testing.T) {
	runDeployments(t, map[string][]deployment{
		"renamed handler": {starts(shop("a@t")), rejected(renamed, shop("b@t")), rejected(renamed, shop("b@t")), starts(shop("=a@t"))},
		"renamed service": {starts(service("shop", shop("a@t"))), rejected(renamed, service("store", shop("a@t")))},
		"split in two":    {starts(shop("a@t")), rejected(renamed, shop("b@t", "c@t")), starts(shop("=a@t", "c@t"))},
		"shared name": {
			starts(shop("a@t")),
			rejected(shared, shop("a@t").as("mail")),
			starts(newService("mail", shop("a@t").as("mail"))),
		},

		"removed Service":                   {starts(service("shop", shop("a@t"))), rejected(renamed, shop("a@t"))},
		"rename in a service once new":      {starts(newService("mail", shop("a@t"))), rejected(renamed, newService("mail", shop("b@t")))},
		"Service beside unprefixed rows":    {starts(shop("a@t")), rejected(renamed, service("mail", shop("a@t")))},
		"Service renamed beside NewService": {starts(newService("billing", shop("a@t"))), rejected(renamed, newService("finance", shop("a@t")))},
	})
}

func TestCorrectProgramsStart(t *testing.T) {
	accepting := func(event string, p program) program {
		p.config.AcceptWarnings = []string{event}
		return p
	}

	runDeployments(t, map[string][]deployment{
		"upgrade": {earlierRelease(shop("a@t")), starts(shop("a@t")), earlierRelease(shop("a@t")), starts(shop("a@t"))},
		"upgrade with an idle role": {
			earlierRelease(shop("a@t")),
			{program: shop("b@t"), earlierRelease: true, idle: true},
			starts(shop("a@t")),
			starts(shop("b@t")),
		},
		"rolling deployment, rollback":  {starts(shop("a@t")), starts(shop("a@t", "b@t")), starts(shop("a@t")), starts(shop("a@t", "b@t"))},
		"blue-green or per-pod queues":  {starts(shop("a@t")), starts(shop("a@t")), starts(shop("a@t"))},
		"per-pod Consumer":              {starts(shop("=pod1@t")), starts(shop("=pod2@t"))},
		"added at run time":             {{program: shop("a@t"), late: "x@t"}, {program: shop("a@t", "b@t"), late: "y@t"}},
		"one consumer, several topics":  {starts(shop("a@t")), starts(shop("a@u")), starts(named("second", shop("a@t")))},
		"removed, and later another":    {starts(shop("a@t", "b@t")), starts(shop("a@t")), starts(shop("a@t", "c@t"))},
		"replaced on another topic":     {starts(shop("a@t")), starts(shop("b@u"))},
		"named routers or shards":       {starts(named("1", shop("a@t"))), starts(named("2", shop("a@t"))), starts(named("3", shop("b@t")))},
		"second program":                {starts(shop("a@t")), starts(shop("b@t").as("mail")), starts(shop("a@t", "c@t"))},
		"handler moves in two steps":    {starts(shop("a@t", "b@t")), starts(shop("b@t")), starts(shop("a@t").as("mail"))},
		"test packages and the service": {starts(shop("a@t")), starts(shop("a@t").as("x.test")), starts(shop("a@t").as("y.test"))},
		"tests that leave no rows":      {{program: shop("a@t").as("x.test"), idle: true}, starts(shop("b@t").as("x.test"))},

		"built from a list of files":     {starts(shop("a@t")), starts(shop("a@t").as("command-line-arguments"))},
		"Service with the old consumers": {starts(shop("a@t", "b@t")), starts(service("shop", shop("=a@t", "=b@t", "c@t")))},
		"confirmed program starts first": {starts(shop("=a@t").as("worker")), starts(shop("a@t"))},
		"accepted rename":                {starts(shop("a@t")), starts(accepting(renamed, shop("b@t")))},
		"accepted shared name":           {starts(shop("a@t")), starts(accepting(shared, shop("a@t").as("mail")))},
	})
}

// Each of these programs is correct, but cannot be told from a mistake.
func TestAmbiguousProgramsNeedOneSetting(t *testing.T) {
	runDeployments(t, map[string][]deployment{
		"unrelated replacement":         {starts(shop("a@t")), rejected(renamed, shop("b@t")), starts(shop("=b@t"))},
		"unnamed routers of one binary": {starts(shop("a@t")), rejected(renamed, shop("b@t")), starts(named("second", shop("b@t")))},
		"new service in one binary": {
			starts(service("shop", shop("a@t"))),
			rejected(renamed, newService("mail", shop("a@t"))),
			starts(shop("a@t").with(router.Config{Name: "mail", Service: "mail", NewService: true})),
		},
		"per-pod handler names": {starts(shop("pod1@t")), rejected(renamed, shop("pod2@t"))},
		"tests that leave rows": {starts(shop("a@t").as("x.test")), rejected(renamed, shop("b@t").as("x.test"))},
		"moved main package":    {starts(shop("a@t")), rejected(shared, shop("a@t").as("shop/v2")), starts(shop("=a@t").as("shop/v2"))},
		"two binaries, one handler": {
			earlierRelease(shop("a@t")),
			earlierRelease(shop("a@t").as("worker")),
			starts(shop("a@t")),
			rejected(shared, shop("a@t").as("worker")),
		},
	})
}

// runDeployments runs each list of deployments on one database. It then rolls back to each router that has started.
func runDeployments(t *testing.T, scenarios map[string][]deployment) {
	for name, deployments := range scenarios {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, d database) {
				for _, next := range deployments {
					d.deploy(t, next)
				}

				for _, earlier := range slices.Backward(deployments) {
					if earlier.rejectedFor == "" && !earlier.earlierRelease {
						d.deploy(t, earlier)
					}
				}
			})
		})
	}
}

func (d database) deploy(t *testing.T, next deployment) {
	t.Helper()

	if next.earlierRelease {
		d.imitateEarlierRelease(t, next)
		return
	}

	if next.rejectedFor != "" {
		registrations := d.registrations(t)
		inboxRows := d.count(t, "inbox_messages")

		require.ErrorContains(t, d.run(t, next.program), "rejects "+next.rejectedFor, "%+v", next.handlers)
		require.Equal(t, registrations, d.registrations(t))
		require.Equal(t, inboxRows, d.count(t, "inbox_messages"))
		return
	}

	p := d.start(t, next.program)
	if next.late != "" {
		p.add(next.late)
		require.NoError(t, p.router.RunHandlers(context.WithoutCancel(t.Context())))

		testutil.Eventually(t, "the late handler is registered", func() bool {
			isLate := func(r registry.Registration) bool { return r.Consumer+"@"+r.Topic == next.late && !r.AtStart }
			return slices.ContainsFunc(d.registrations(t), isLate)
		})
	}

	if !next.idle {
		p.handleOneEach(t)
	}
	require.NoError(t, p.stop(), "%+v", next.handlers)
}

func (d database) imitateEarlierRelease(t *testing.T, next deployment) {
	t.Helper()

	store := d.newStore()
	work := store.UnitOfWork()
	consumer, _, _ := strings.Cut(next.handlers[0], "@")

	const prune = false
	heartbeat := activity.Heartbeat{ID: rand.Text(), Consumers: []string{consumer}}
	require.NoError(t, activity.NewHeartbeatTable(work).Write(t.Context(), heartbeat, prune))
	if next.idle {
		return
	}

	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		_, err := store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: rand.Text()})
		return err
	}))
}
