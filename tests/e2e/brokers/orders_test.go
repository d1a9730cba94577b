package brokers

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// patience is how long nothing may happen on a busy machine: far more than anything here takes.
const patience = 2 * time.Minute

// transport is a broker by its Watermill package, as a service sets it up.
type transport struct {
	publisher func(address string, logger watermill.LoggerAdapter) (message.Publisher, error)
	// subscriber gives each consumer a subscriber of its own, which gets every message of a topic. What its process had in hand
	// when it was killed comes again after some seconds, not after the minute that is usual.
	subscriber func(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error)
	// prepare makes what a deployment makes beforehand: the topic, and what keeps its messages for a consumer.
	prepare func(t *testing.T, address, topic, consumer string)
	// left counts what the broker still has for a consumer.
	left func(t *testing.T, address, topic, consumer string) int
}

var transports = map[string]transport{}

// run is one test with a broker: what its processes need to know.
type run struct {
	Transport, Address string
	DSN                string // of the Postgres with the library's tables and the effects
	Name               string // goes into the names of the topics, since others use the broker too
}

func (r run) placed() string  { return "orders_placed_" + r.Name }
func (r run) charged() string { return "orders_charged_" + r.Name }

// exactlyOnce places orders through the outbox, every fifth of them published a second time under the same id. Processes that
// handle them are killed with SIGKILL again and again, and a tenth of the handlers' runs fail after they have written. In the
// end each order has one effect of each consumer with an inbox; the one without shows what the others were spared.
func exactlyOnce(t *testing.T, name, address string, processes int) {
	orders, kills := 100, 2
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		orders, kills = 400, 6
	}
	dsn := servicetest.PostgresDSN(t)
	if address == "" {
		address = dsn // the broker is the database
	}
	db, err := sqlx.Open("postgres", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.Postgres))
	// What Postgres has answered outlives the processes, and no machine ends here, so nobody waits for the disk.
	_, err = db.Exec(`CREATE TABLE orders (id text PRIMARY KEY); CREATE TABLE effects (consumer text NOT NULL, order_id text NOT NULL);
		DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET synchronous_commit = off', current_database()); END $$`)
	require.NoError(t, err)

	r := run{Transport: name, Address: address, DSN: dsn, Name: strings.ToLower(watermill.NewULID())}
	consumers := []struct{ name, topic string }{{billing, r.placed()}, {shipping, r.charged()}, {careless, r.placed()}}
	for _, c := range consumers {
		transports[name].prepare(t, address, c.topic, c.name)
	}
	missing := func() string {
		for _, c := range consumers {
			if n := len(distinct(effects(t, db, c.name))); n < orders {
				return fmt.Sprintf("%s: lost=%d, it has handled %d orders", c.name, orders-n, n)
			}
		}
		// In this order: what is forwarded is then with the broker, and what that has delivered is with the inbox.
		if n := unforwarded(t, db); n > 0 {
			return fmt.Sprintf("the outbox has %d messages", n)
		}
		for _, c := range consumers {
			if n := transports[name].left(t, address, c.topic, c.name); n > 0 {
				return fmt.Sprintf("the broker has %d messages for %s", n, c.name)
			}
		}
		var waiting int
		require.NoError(t, db.Get(&waiting, `SELECT count(*) FROM inbox_stored WHERE state <> 'processed'`))
		if waiting > 0 {
			return fmt.Sprintf("%d messages wait in the inbox", waiting)
		}
		return ""
	}
	// A handler's run is one sign of life. There are at least three for an order.
	killed := startCrew(t, r, processes, 3*orders/(kills+1), kills)
	again := place(t, r, db, orders)
	await(t, killed, missing)
	killed.stop(t)
	for missing() != "" { // a broker may have got back what was in hand
		crew := startCrew(t, r, processes, 0, 0)
		await(t, crew, missing)
		crew.stop(t)
	}

	double, lost := 0, 0
	for _, c := range consumers[:2] {
		all := effects(t, db, c.name)
		once := len(distinct(all))
		double, lost = double+len(all)-once, lost+orders-once
	}
	without := effects(t, db, careless)
	spared := len(without) - len(distinct(without))
	result := fmt.Sprintf("%d orders, %d published again, %d kills: double=%d lost=%d; %d double effects without the inbox",
		orders, again, killed.kills, double, lost, spared)
	t.Log(result)
	assert.True(t, double == 0 && lost == 0, result)
	assert.Equal(t, kills, killed.kills)
	assert.GreaterOrEqual(t, spared, again, "without the inbox nothing was handled twice: this test shows nothing")
}

// place stages the orders' events with the orders, and publishes every fifth event once more by itself, as a sender does that has not
// heard of its success.
func place(t *testing.T, r run, db *sqlx.DB, orders int) (again int) {
	publisher, err := transports[r.Transport].publisher(r.Address, watermill.NopLogger{})
	require.NoError(t, err)
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	for i := range orders {
		id := fmt.Sprint("order-", i)
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sqlx.Tx](ctx)
			if err != nil {
				return err
			}
			if _, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1)`, id); err != nil {
				return err
			}
			return outbox.Publisher().Publish(r.placed(), message.NewMessageWithContext(ctx, id, payload(id)))
		}))
		if i%5 == 0 {
			require.NoError(t, publisher.Publish(r.placed(), message.NewMessage(id, payload(id))))
			again++
		}
	}
	require.NoError(t, publisher.Close())
	return again
}

// payload is JSON, which watermill-sql asks for.
func payload(id string) []byte { return fmt.Appendf(nil, "%q", id) }

func effects(t *testing.T, db *sqlx.DB, consumer string) (orders []string) {
	require.NoError(t, db.Select(&orders, `SELECT order_id FROM effects WHERE consumer = $1`, consumer))
	return orders
}

func distinct(orders []string) []string {
	orders = slices.Clone(orders)
	slices.Sort(orders)
	return slices.Compact(orders)
}

func unforwarded(t *testing.T, db *sqlx.DB) int64 {
	stats, err := outboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres)).Stats(t.Context())
	require.NoError(t, err)
	require.Zero(t, stats.Dead)
	return stats.Pending + stats.Leased
}

// await waits until nothing is missing, for as long as that changes. What is missing then is lost.
func await(t *testing.T, c *crew, missing func() string) {
	t.Helper()
	look := time.NewTicker(50 * time.Millisecond)
	defer look.Stop()
	last, since := "", time.Now()
	for what := missing(); what != ""; what = missing() {
		if what != last {
			last, since = what, time.Now()
		}
		if time.Since(since) > patience {
			c.end((*process).kill)
			require.FailNow(t, "the orders are not done", "for %s %s; the processes said:\n%s", patience, what, c.said)
		}
		select {
		case <-look.C:
		case err := <-c.broken:
			require.NoError(t, err)
		}
	}
}
