//go:build extended

package consumers_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestRejectionShowsTheSetting(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		require.NoError(t, d.run(t, shop("billing@orders")))

		err := d.run(t, shop("book-order@orders"))
		require.ErrorContains(t, err, `use that consumer with router.Configure(subscriber, router.SubscriberConfig{Consumer: "billing"})`)

		err = d.run(t, shop("billing@orders").as("example.com/shipping"))
		require.ErrorContains(t, err, `other_program="example.com/shop"`)
		require.ErrorContains(t, err, `router.Config{Service: "shipping", NewService: true}`)
	})
}

// Watermill's cqrs processors add their handlers in this way.
func TestRenamedHandlerOfTheEmbeddedRouterIsRejected(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		require.NoError(t, d.run(t, shop("billing@orders")))

		p := d.newProcess(t, shop())
		p.router.Router.AddNoPublisherHandler("book-order", "orders", fake.NewQueue(1, 1), func(*message.Message) error { return nil })
		p.start(t)

		require.ErrorContains(t, p.stop(), renamed)
	})
}

// startTogether starts the programs so that each has read the registrations before any has written its own. It returns
// the error of each.
func (d database) startTogether(t *testing.T, programs []program) []error {
	var subscribing, finished sync.WaitGroup
	subscribing.Add(len(programs))

	errs := make([]error, len(programs))
	for i, described := range programs {
		p := d.newProcess(t, described)
		p.router.AddPlugin(func(*message.Router) error {
			subscribing.Done()
			subscribing.Wait()
			return nil
		})

		finished.Go(func() {
			p.start(t)
			errs[i] = p.stop()
			if p.log.Has("info", "consumer_registration_failed") {
				errs[i] = errors.New(p.log.String())
			}
		})
	}

	finished.Wait()
	return errs
}

func TestOnlyOneOfSimultaneousProgramsStarts(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		var programs []program
		for i := range 4 {
			programs = append(programs, shop("a@t").as(fmt.Sprint("program", i)))
		}

		started := 0
		for _, err := range d.startTogether(t, programs) {
			if err == nil {
				started++
				continue
			}
			require.ErrorContains(t, err, "rejects "+shared)
		}

		require.Equal(t, 1, started)
		require.Len(t, d.registrations(t), 1)
	})
}

func TestReplicasStartTogether(t *testing.T) {
	onSQL(t, func(t *testing.T, d database) {
		replica := shop("a@t", "b@t", "c@u")
		replicas := []program{replica, replica, replica, replica, replica, replica}

		require.NoError(t, errors.Join(d.startTogether(t, replicas)...), "without registrations")
		require.NoError(t, errors.Join(d.startTogether(t, replicas)...), "with registrations")
		require.Equal(t, 3, d.count(t, "inbox_schema_consumers"))
	})
}

// A handler on a GoChannel starts without the others if those take long to subscribe.
func TestRenameIsRejectedBeforeAnEarlyHandlerRuns(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	d := database{databases.Borrow(t, "sqlite")}
	require.NoError(t, d.run(t, shop("a@t")))

	// Handlers subscribe in random order, so whichever comes second waits for the router to close.
	var subscriptions sync.Mutex
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	p := d.newProcess(t, shop().with(router.Config{EnableInbox: router.On}))
	blocking := fake.BeforeSubscribe(broker, func(ctx context.Context) {
		if !subscriptions.TryLock() {
			<-ctx.Done()
		}
	})
	for _, name := range []string{"b", "c"} {
		p.router.AddConsumerHandler(name, "t", blocking, func(*message.Message) error { return nil })
	}
	p.start(t)

	require.ErrorContains(t, p.stop(), renamed)
}

func TestUnusualNamesAreRegistered(t *testing.T) {
	long := strings.Repeat("t", 5000)
	topics := map[string]string{
		"long":      long,
		"NUL":       "t\x00",
		"not UTF-8": "t\xff",
		"not ASCII": "zamówienia 🛒",
		"quotes":    `"t' \\`,
		"empty":     "",
	}

	for name, topic := range topics {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, d database) {
				config := router.Config{Name: "sklep ż", EnableAccepted: router.Off}
				deploy := func(handlers ...string) error { return d.run(t, shop(handlers...).as(long).with(config)) }

				require.NoError(t, deploy("księgowość@"+topic))
				require.NoError(t, deploy("księgowość@"+topic))
				require.Len(t, d.registrations(t), 1)

				require.ErrorContains(t, deploy("b@"+topic), renamed)
				require.NoError(t, deploy("b@"+topic+"2"), "the topic is another")
			})
		})
	}
}

func TestRouterStartsIfItCannotRegister(t *testing.T) {
	t.Parallel()

	d := database{databases.Fresh(t, "sqlite")}
	require.NoError(t, d.run(t, shop("a@t")))
	_, err := d.Exec(`CREATE TRIGGER outage BEFORE INSERT ON inbox_schema_consumers BEGIN SELECT RAISE(ABORT, 'outage'); END`)
	require.NoError(t, err)

	require.ErrorContains(t, d.run(t, shop("b@t")), renamed, "the check needs no write")

	p := d.start(t, shop("a@t", "c@t").with(purging(router.Retention{})))
	p.handleOneEach(t)
	require.True(t, p.log.Has("info", "consumer_registration_failed", "outage"), p.log)

	_, err = d.Exec(`DROP TRIGGER outage`)
	require.NoError(t, err)
	testutil.EventuallyEqual(t, "the registrations", 2, func() int { return d.count(t, "inbox_schema_consumers WHERE at_start") })
	require.NoError(t, p.stop())
}

func TestSecondBinaryWithOneHandlerNameIsRejected(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	binaries := t.TempDir()
	built, err := exec.CommandContext(t.Context(), "go", "build", "-o", binaries, "./testdata/billing", "./testdata/shipping").CombinedOutput()
	require.NoError(t, err, "%s", built)

	d := databases.Borrow(t, "sqlite")
	run := func(name string) (string, error) {
		output, err := exec.CommandContext(t.Context(), filepath.Join(binaries, name), d.DSN).CombinedOutput()
		return string(output), err
	}

	output, err := run("billing")
	require.NoError(t, err, output)

	output, err = run("shipping")
	require.Error(t, err, output)
	require.Contains(t, output, "rejects "+shared)
	require.Contains(t, output, "consumers/testdata/billing")

	output, err = run("billing")
	require.NoError(t, err, output)
}
