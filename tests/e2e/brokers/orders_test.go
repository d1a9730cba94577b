//go:build release

package brokers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// run holds the settings that a broker test passes to its consumer processes.
type run struct {
	Transport, Address string
	DSN                string // Postgres database with the library's tables and the effects
	Name               string // makes topic names unique on a shared broker
}

func (r run) placed() string  { return "orders_placed_" + r.Name + transports[r.Transport].suffix }
func (r run) charged() string { return "orders_charged_" + r.Name + transports[r.Transport].suffix }

// copied returns the topic on which careless receives the placed orders.
func (r run) copied() string {
	if transports[r.Transport].noFanOut {
		return "copied_" + r.placed()
	}
	return r.placed()
}

// subscriptions returns those of billing, shipping and careless.
func (r run) subscriptions() []subscription {
	of := func(topic, group string) subscription {
		return subscription{address: r.Address, topic: topic, group: group, ackTimeout: 5 * time.Second, inFlight: 4}
	}
	return []subscription{of(r.placed(), billing), of(r.charged(), shipping), of(r.copied(), careless)}
}

func TestA4_C5_TransportsSurviveKills(t *testing.T) {
	t.Parallel()
	onTransports(t, exactlyOnce)
}

// exactlyOnce places orders through the outbox and publishes every fifth order again with the same ID. Consumer
// processes are killed repeatedly with SIGKILL, and one handler call in ten fails after writing. Each consumer with an
// inbox must end with one effect per order. The consumer without an inbox is the control: it must have duplicates.
func exactlyOnce(t *testing.T, name string) {
	orders := 50
	kills := 2
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		orders = 400
		kills = 6
	}

	broker := transports[name].start(t)
	processes := 2
	dsn, db := newDatabase(t)
	r := run{Transport: name, Address: broker.address, DSN: dsn, Name: strings.ToLower(watermill.NewULID())}

	consumers := r.subscriptions()
	for _, c := range consumers {
		transports[name].prepare(t, c)
	}

	afterKill := func() error { return nil }
	if broker.forget != nil {
		processes = 1 // forget cannot tell the members of two processes apart

		afterKill = func() (err error) {
			for _, c := range consumers {
				err = errors.Join(err, broker.forget(c))
			}
			return err
		}
	}

	missing := func() string {
		for _, c := range consumers {
			if n := len(distinct(effects(t, db, c.group))); n < orders {
				return fmt.Sprintf("%s: lost=%d, it has handled %d orders", c.group, orders-n, n)
			}
		}

		// Check in the direction that messages move (outbox, broker, inbox), so that none is missed.
		if n := unforwarded(t, db); n > 0 {
			return fmt.Sprintf("the outbox has %d messages", n)
		}

		for _, c := range consumers {
			if n := transports[name].left(t, c); n > 0 {
				return fmt.Sprintf("the broker has %d messages for %s", n, c.group)
			}
		}

		var waiting int
		require.NoError(t, db.Get(&waiting, `SELECT count(*) FROM inbox_stored WHERE state <> 'processed'`))

		if waiting > 0 {
			return fmt.Sprintf("%d messages wait in the inbox", waiting)
		}

		return ""
	}

	// Spread the kills over the run. Each order causes at least three handler calls.
	killed := startCrew(t, r, processes, 3*orders/(kills+1), kills, afterKill)
	again := place(t, r, db, orders)
	await(t, killed, missing)
	killed.stop(t)

	for missing() != "" { // shutdown may have returned in-flight messages to the broker
		crew := startCrew(t, r, processes, 0, 0, afterKill)
		await(t, crew, missing)
		crew.stop(t)
	}

	double := 0
	lost := 0
	for _, c := range consumers[:2] {
		all := effects(t, db, c.group)
		once := len(distinct(all))
		double = double + len(all) - once
		lost = lost + orders - once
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

// place inserts each order and enqueues its event in one transaction. It also publishes every fifth event directly,
// like a sender that retries after a lost confirmation.
func place(t *testing.T, r run, db *sqlx.DB, orders int) (again int) {
	publisher, err := transports[r.Transport].publisher(r.Address, watermill.NopLogger{})
	require.NoError(t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	topics := slices.Compact([]string{r.placed(), r.copied()})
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

			for _, topic := range topics {
				err = errors.Join(err, outbox.Publisher().Publish(topic, message.NewMessageWithContext(ctx, id, payload(id))))
			}

			return err
		}))

		if i%5 == 0 {
			for _, topic := range topics {
				require.NoError(t, publisher.Publish(topic, message.NewMessage(id, payload(id))))
			}
			again++
		}
	}

	require.NoError(t, publisher.Close())
	return again
}

// payload returns id as JSON, which watermill-sql requires.
func payload(id string) []byte { return fmt.Appendf(nil, "%q", id) }

func effects(t *testing.T, db *sqlx.DB, consumer string) (orders []string) {
	require.NoError(t, db.Select(&orders, `SELECT order_id FROM effects WHERE consumer = $1 ORDER BY seq`, consumer))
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

// await waits until missing returns "". It fails the test if the result stays the same for longer than patience.
func await(t *testing.T, c *crew, missing func() string) {
	t.Helper()

	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()

	last := ""
	since := time.Now()
	for what := missing(); what != ""; what = missing() {
		if what != last {
			last = what
			since = time.Now()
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
