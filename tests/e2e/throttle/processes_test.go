package throttle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	fleetDSN, fleetQueue    = "THROTTLE_TEST_DSN", "THROTTLE_TEST_QUEUE" // environment variables of a replica
	fleetTenants, fleetKeys = 3, 12                                      // message n has the tenant n%3 and the key n%12
	fleetLease              = 2 * time.Second
)

var (
	fleetTotal  = throttle.Rule{Running: 5, Starts: 30, Burst: 4}
	fleetTenant = throttle.Rule{Running: 2, Starts: 12, Burst: 2}
)

// logLeases records each claim, and each takeover of an expired lease. The lease has a constant length, so
// the differences of lease_until are those of the claims' times.
const logLeases = `
ALTER TABLE effects ADD position serial;
CREATE TABLE leases (n int, tenant text, expired bool, until timestamptz, total_running int, tenant_running int);
CREATE FUNCTION log_lease() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO leases
	SELECT convert_from(NEW.payload, 'UTF8')::int, NEW.tenant_id, OLD.state = 'leased', NEW.lease_until,
	       count(*), count(*) FILTER (WHERE tenant_id = NEW.tenant_id)
	FROM inbox_stored WHERE consumer = NEW.consumer AND state = 'leased';
	RETURN NULL;
END $$;
CREATE TRIGGER log_lease AFTER UPDATE ON inbox_stored FOR EACH ROW
WHEN (NEW.consumer = 'charge' AND NEW.state = 'leased' AND NEW.lease_token IS DISTINCT FROM OLD.lease_token) EXECUTE FUNCTION log_lease()`

func TestB18_LimitsHoldAcrossProcessesAndFaults(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for name, mode := range map[string]router.Mode{"transactional": router.Transactional, "leased": router.Leased} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(fleetDSN) != "" {
				runFleetReplica(t, mode)
				return
			}

			t.Parallel()

			server := servicetest.PrivatePostgres(t)
			f := newFleet(t, server.URL)
			for range 3 {
				f.start()
			}

			f.progress(55)
			restarts := fixture.Size(1, 8)
			for round := range restarts {
				f.replace(f.busyReplica())
				f.replace(0) // the oldest replica is the queue's active consumer
				f.busyReplica()
				require.NoError(t, []func() error{server.Kill, server.Stop}[round%2]())
				f.publish(fleetKeys)
				require.NoError(t, server.Start(t.Context()))
				testutil.EventuallyNoError(t, "a connection", f.db.Ping, fleetInterval)
				f.progress(10)
				f.pauseAndResume()
				f.progress(20)
			}

			testutil.EventuallyNoError(t, "all messages", func() error {
				if processed := f.processed(); processed < f.published {
					return fmt.Errorf("%d of %d are processed", processed, f.published)
				}
				return nil
			}, fleetInterval)
			for _, p := range f.replicas {
				p.kill()
			}

			f.checkClaims()
			f.checkCalls(mode, restarts)

			if mode == router.Transactional {
				fixture.RequireOnce(t, f.db, consumer, f.published)
				assert.Zero(t, f.number(`SELECT count(*) FROM (
					SELECT n < lag(n) OVER (PARTITION BY n % $1 ORDER BY position) AS late
					FROM effects, CAST(split_part(message_id, '-', 2) AS int) AS n) AS e WHERE late`, fleetKeys), "effects out of order")
			}
		})
	}
}

func fleetBroker(t *testing.T) wmamqp.Config {
	cfg := wmamqp.NewDurableQueueConfig(servicetest.AMQPURL(t))
	cfg.Queue.Arguments = map[string]any{"x-single-active-consumer": true}
	return cfg
}

// runFleetReplica consumes until the parent closes stdin. It writes its handler calls to stdout.
func runFleetReplica(t *testing.T, mode router.Mode) {
	store := inboxstore.New(uow.New(uow.SQLX(fixture.OpenPlain(t, os.Getenv(fleetDSN))), dialect.Postgres))
	r, err := router.New(router.Config{Inbox: store, Accepted: inboxstore.SubscriberConfig{
		Lease: fleetLease, Poll: 200 * time.Millisecond, MinRetry: 50 * time.Millisecond, MaxRetry: 200 * time.Millisecond,
	}}, watermill.NewStdLogger(false, false))
	require.NoError(t, err)

	key := func(msg *message.Message) string { return msg.Metadata["key"] }
	broker := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: fleetBroker(t), InFlight: 4})
	settings := router.SubscriberConfig{Mode: mode, OrderingKey: key}
	if mode == router.Leased {
		settings.Lease = fleetLease
	}

	r.AddConsumerHandler("intake", os.Getenv(fleetQueue), router.Configure(broker, settings),
		throttle.Intake(store, consumer, func(e *outboxstore.Envelope) error {
			e.Tenant = e.Message.Metadata["tenant"]
			e.OrderingKey = key(e.Message)
			return nil
		}))

	sub, err := throttle.NewSubscriber(store, throttle.Config{Consumer: consumer, Total: fleetTotal, PerTenant: each(fleetTenant)})
	require.NoError(t, err)

	r.AddConsumerHandler(consumer, consumer, router.Configure(sub, router.SubscriberConfig{Mode: mode}), func(msg *message.Message) error {
		n, err := strconv.Atoi(string(msg.Payload))
		fmt.Println("start", os.Getpid(), n)
		defer fmt.Println("end", os.Getpid(), n)

		if n%80 >= 50 { // slow messages reach Running, and the others reach the rates
			time.Sleep(250 * time.Millisecond)
		}
		if err != nil || mode == router.Leased {
			return err
		}

		return fixture.Effect(msg, consumer)
	})

	go func() {
		<-r.Running()
		fmt.Println("ready", os.Getpid(), 0)
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()

	require.NoError(t, r.Run(context.Background()))
}

// fleet runs replicas as processes, and publishes their messages.
type fleet struct {
	t          *testing.T
	db         *sqlx.DB
	dsn, queue string
	publisher  message.Publisher
	published  int
	replicas   []process // oldest first
	calls      *os.File  // all processes append to it, which orders their lines without a clock
}

type process struct {
	pid  int
	kill func()
}

func newFleet(t *testing.T, dsn string) *fleet {
	f := &fleet{t: t, db: fixture.OpenPostgres(t, dsn), dsn: dsn, queue: fixture.QueueName()}
	f.db.SetMaxOpenConns(1) // after a restart, one ping replaces all broken connections
	require.NoError(t, migrate.Throttle(t.Context(), f.db.DB, dialect.Postgres))
	f.db.MustExec(logLeases)
	channel := fixture.AMQPChannel(t, servicetest.AMQPURL(t))
	_, err := channel.QueueDeclare(f.queue, true, false, false, false, fleetBroker(t).Queue.Arguments)
	require.NoError(t, err)

	f.publisher, err = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: fleetBroker(t)}, watermill.NopLogger{})
	require.NoError(t, err)
	f.calls, err = os.OpenFile(filepath.Join(t.TempDir(), "calls"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)

	t.Cleanup(func() {
		_, err := channel.QueueDelete(f.queue, false, false, false)
		require.NoError(t, errors.Join(err, f.publisher.Close(), f.calls.Close()))
	})

	return f
}

// start starts a replica, and waits until its router runs.
func (f *fleet) start() {
	var log strings.Builder
	cmd := exec.Command(os.Args[0], "-test.run=^"+f.t.Name()+"$")
	cmd.Env = append(os.Environ(), fleetDSN+"="+f.dsn, fleetQueue+"="+f.queue)
	cmd.Stdout = f.calls
	cmd.Stderr = &log
	_, err := cmd.StdinPipe()
	require.NoError(f.t, err)
	require.NoError(f.t, cmd.Start())

	kill := sync.OnceFunc(func() {
		_, err := fmt.Fprintln(f.calls, "kill", cmd.Process.Pid, 0)
		assert.NoError(f.t, errors.Join(err, cmd.Process.Kill()))
		assert.EqualError(f.t, cmd.Wait(), "signal: killed")
	})
	f.t.Cleanup(func() {
		kill()
		if f.t.Failed() {
			f.t.Logf("process %d:\n%s", cmd.Process.Pid, &log)
		}
	})

	testutil.Eventually(f.t, "a replica's startup", func() bool {
		return strings.Contains(f.readCalls(), fmt.Sprintln("ready", cmd.Process.Pid, 0))
	}, fleetInterval)
	f.replicas = append(f.replicas, process{cmd.Process.Pid, kill})
}

// replace kills a replica, and starts another.
func (f *fleet) replace(i int) {
	f.replicas[i].kill()
	f.replicas = slices.Delete(f.replicas, i, i+1)
	f.start()
	f.progress(fixture.Size(5, 60))
}

// busyReplica waits until a replica is in a handler, and returns its index.
func (f *fleet) busyReplica() (i int) {
	testutil.Eventually(f.t, "a running handler", func() bool {
		f.refill()
		calls := f.readCalls()
		i = slices.IndexFunc(f.replicas, func(p process) bool {
			return strings.Count(calls, fmt.Sprintf("start %d ", p.pid)) > strings.Count(calls, fmt.Sprintf("end %d ", p.pid))
		})
		return i >= 0
	}, fleetInterval)

	return i
}

func (f *fleet) readCalls() string {
	text, err := os.ReadFile(f.calls.Name())
	require.NoError(f.t, err)
	return string(text)
}

// publish sends new messages. A duplicate of a waiting, running or processed message follows each of them.
func (f *fleet) publish(count int) {
	for range count {
		for _, n := range []int{f.published, f.published - f.published*7%min(f.published+1, 60)} {
			msg := message.NewMessage(fixture.ID(n), []byte(strconv.Itoa(n)))
			msg.Metadata = message.Metadata{"tenant": strconv.Itoa(n % fleetTenants), "key": strconv.Itoa(n % fleetKeys)}
			require.NoError(f.t, f.publisher.Publish(f.queue, msg))
		}
		f.published++
	}
}

func (f *fleet) number(query string, args ...any) (n int) {
	require.NoError(f.t, f.db.Get(&n, query, args...))
	return n
}

func (f *fleet) processed() int {
	return f.number(`SELECT count(*) FROM inbox_messages WHERE consumer = $1 AND state = 'p'`, consumer)
}

// fleetInterval spaces out the checks of a wait, which query the server or read all recorded calls.
var fleetInterval = testutil.Every(50 * time.Millisecond)

// refill maintains a backlog, and returns the number of processed messages.
func (f *fleet) refill() int {
	processed := f.processed()
	f.publish(processed + 3*fleetKeys - f.published)
	return processed
}

// progress waits until n more messages are processed.
func (f *fleet) progress(n int) {
	f.t.Helper()
	n += f.processed()

	testutil.EventuallyNoError(f.t, "progress", func() error {
		if processed := f.refill(); processed < n {
			return fmt.Errorf("%d of %d messages are processed", processed, n)
		}
		return nil
	}, fleetInterval)
}

// pauseAndResume pauses the consumer until it has been idle for longer than the bursts take to refill.
func (f *fleet) pauseAndResume() {
	store := inboxstore.New(uow.New(uow.SQLX(f.db), dialect.Postgres))
	_, err := store.Pause(f.t.Context(), inbox.Pause{Name: consumer})
	require.NoError(f.t, err)

	testutil.Eventually(f.t, "the pause", func() bool {
		f.refill()
		return f.number(`SELECT count(*) FROM inbox_stored WHERE state = 'leased'`) == 0 &&
			f.number(`SELECT count(*) FROM leases WHERE until - $1::interval > now() - interval '1s'`, fleetLease.String()) == 0
	}, fleetInterval)

	_, err = store.Resume(f.t.Context(), consumer)
	require.NoError(f.t, err)
}

// checkClaims checks the leased rows at each claim, and the claims in every period.
func (f *fleet) checkClaims() {
	for _, c := range []struct {
		name, partition string
		rule            throttle.Rule
	}{{"total", "", fleetTotal}, {"tenant", "PARTITION BY tenant", fleetTenant}} {
		peak := f.number(`SELECT max(` + c.name + `_running) FROM leases`)

		// The claims from i to j exceed the rate by 1 + ahead[j] - ahead[i].
		var excess float64
		require.NoError(f.t, f.db.Get(&excess, fmt.Sprintf(`WITH
			claims AS (SELECT *, row_number() OVER (%[1]s ORDER BY until) - $1::int * extract(epoch FROM until - now()) AS ahead FROM leases WHERE NOT expired),
			periods AS (SELECT 1 + ahead - min(ahead) OVER (%[1]s ORDER BY until) AS excess FROM claims)
			SELECT round(max(excess)::numeric, 6) FROM periods`, c.partition), c.rule.Starts))

		f.t.Logf("%s: at most %d leased rows, and %g claims above the rate", c.name, peak, excess)
		assert.LessOrEqual(f.t, peak, c.rule.Running, "%s: leased rows", c.name)
		assert.LessOrEqual(f.t, excess, float64(c.rule.Burst), "%s: claims above the rate", c.name)
	}
}

// checkCalls checks the concurrency, order and number of the handler calls.
func (f *fleet) checkCalls(mode router.Mode, restarts int) {
	var leases []struct {
		N       int
		Expired bool
	}

	require.NoError(f.t, f.db.Select(&leases, `SELECT n, expired FROM leases`))
	claims := map[int]int{}
	expired := map[int]int{}
	starts := map[int]int{}
	ends := map[int]int{}

	for _, l := range leases {
		if l.Expired {
			expired[l.N]++
		} else {
			claims[l.N]++
		}
	}

	type call struct{ pid, n int }
	running := map[call]bool{}
	killed := map[int]bool{}
	var peak, tenantPeak, repeats, reruns int
	for line := range strings.Lines(f.readCalls()) {
		var event string
		var c call
		_, err := fmt.Sscan(line, &event, &c.pid, &c.n)
		require.NoError(f.t, err, line)

		switch event {
		case "kill":
			killed[c.pid] = true
			maps.DeleteFunc(running, func(other call, _ bool) bool { return other.pid == c.pid })
		case "end":
			ends[c.n]++
			delete(running, c)

		case "start":
			starts[c.n]++
			require.True(f.t, c.n < fleetKeys || ends[c.n-fleetKeys] > 0, "message %d overtook its predecessor", c.n)

			if killed[c.pid] || (mode == router.Leased && expired[c.n] > 0) { // a leased handler can outlive its lease
				continue
			}

			require.Zero(f.t, starts[c.n+fleetKeys], "message %d ran after its successor", c.n)
			ofTenant := 1
			for other := range running {
				require.NotEqual(f.t, c.n%fleetKeys, other.n%fleetKeys, "messages %d and %d overlap", c.n, other.n)
				if other.n%fleetTenants == c.n%fleetTenants {
					ofTenant++
				}
			}

			running[c] = true
			peak = max(peak, len(running))
			tenantPeak = max(tenantPeak, ofTenant)
		}
	}

	for n := range f.published {
		repeats += starts[n] - 1
		assert.Positive(f.t, ends[n], "message %d: lost=1", n)

		reruns += max(0, starts[n]-claims[n])
		if mode == router.Leased {
			assert.LessOrEqual(f.t, starts[n], claims[n], "message %d ran without a claim", n)
			assert.LessOrEqual(f.t, starts[n], 1+expired[n], "message %d ran again without an expired lease", n)
		}
	}

	f.t.Logf("%d messages, %d with an expired lease, %d repeated calls, %d without a claim; at most %d handlers, and %d per tenant",
		f.published, len(expired), repeats, reruns, peak, tenantPeak)

	// A transaction that a restart interrupts runs again under the same claim.
	assert.LessOrEqual(f.t, reruns, restarts*fleetTotal.Running, "calls without a claim")
	assert.LessOrEqual(f.t, peak, fleetTotal.Running, "running handlers")
	assert.LessOrEqual(f.t, tenantPeak, fleetTenant.Running, "running handlers of a tenant")
}
