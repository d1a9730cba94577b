package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	defaultMessages = 50_000
	kafkaProcesses  = 3
	kafkaKeys       = 1000
	hotKeys         = 24 // get a quarter of the orders, so that their messages follow each other closely
)

// kafkaSchema records shared transactions and the use of the retry queue, for the report.
// The trigger runs at the commit, because the inbox inserts a failed message before it sets the error.
const kafkaSchema = `
ALTER TABLE effects ADD tx bigint DEFAULT txid_current();
CREATE TABLE stored (failed bool NOT NULL);
CREATE FUNCTION record_stored() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO stored SELECT last_error IS NOT NULL FROM inbox_stored WHERE seq = NEW.seq;
	RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER stored AFTER INSERT ON inbox_stored INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION record_stored();
`

// tryKafka is like try, on Kafka. This process commits the orders, and three service processes forward and consume them.
func (t trial) tryKafka(ctx context.Context, count *counter) (found []violation, err error) {
	_, _ = fmt.Fprintf(t.out, "faults: seed %d, at least %d orders on Kafka\n", t.seed, t.messages)
	place, dsn, err := newDatabaseSite(ctx, t)
	defer func() { err = errors.Join(err, place.leave()) }()
	if err != nil {
		return nil, err
	}

	k := &kafkaSite{site: place, cluster: t.cluster, counts: count, Sarama: t.switches}
	names := []string{billing, ledger, observer}
	k.waiting = k.lag
	k.checks = commonChecks(k.engine, names, names)

	if _, err := k.db.ExecContext(ctx, handoverSchema+kafkaSchema); err != nil {
		return nil, err
	}

	if err := k.connect(ctx, t.random(3)); err != nil {
		return nil, err
	}

	for i := range kafkaProcesses {
		name := fmt.Sprintf("%s-%d", kafkaService, i+1)
		k.members = append(k.members, &member{role: kafkaService, log: filepath.Join(t.dir, name+".log"), given: assignment{
			Name: name, DSN: dsn + "&application_name=" + name, Topics: k.topics, History: k.history.file.Name(),
			Broken: t.broken, Pool: 3 * inFlight, Kafka: k.kafkaAssignment,
		}})
	}

	k.start(kafkaService)
	defer func() { err = errors.Join(err, k.finish(ctx, kafkaService)) }()

	var complete atomic.Bool
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return k.produce(running, t, &complete) })

	group.Go(func() error {
		defer complete.Store(true)
		return k.injectFaults(running, t)
	})

	if err := group.Wait(); err != nil {
		return nil, err
	}

	if found, err = k.drain(ctx, kafkaService); err != nil {
		return nil, err
	}

	broken, err := k.violations(ctx)
	found = append(found, broken...)
	return found, errors.Join(err, k.report(ctx), t.printTotals(ctx, place), tell(ctx, k.db, k.history, found))
}

// produce commits t.messages orders, and more until the faults are complete. It waits for
// slow consumers, because they would otherwise process most orders after the last fault.
func (k *kafkaSite) produce(ctx context.Context, t trial, complete *atomic.Bool) error {
	const perTransaction, maxBacklog = 50, 2000
	const caughtUp = `SELECT coalesce(min(n), 0) >= %d FROM (SELECT count(*) AS n FROM effects GROUP BY consumer) AS e`
	work := uow.New(uow.SQL(k.db), k.dialect)
	random := t.random(0)
	publisher := outboxstore.New(work).Publisher()
	pace := time.NewTicker(max(t.lasts*perTransaction/time.Duration(t.messages), time.Millisecond))
	defer pace.Stop()

	for n := int64(0); n < t.messages || !complete.Load(); n = k.orders.Add(perTransaction) {
		select {
		case <-pace.C:
		case <-ctx.Done():
		}

		if n%(maxBacklog/8) == 0 {
			if err := k.awaitTrue(ctx, "the consumers to catch up", fmt.Sprintf(caughtUp, n-maxBacklog)); err != nil {
				return err
			}
		}

		err := work.Do(ctx, func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err != nil {
				return err
			}

			var messages []*message.Message
			var rows []string
			for i := n; i < n+perTransaction; i++ {
				key, o := drawOrder(random, i)
				payload, _ := json.Marshal(o) // never fails
				msg := message.NewMessageWithContext(ctx, o.ID, payload)
				outboxstore.SetOrderingKey(msg, key)
				messages = append(messages, msg)
				rows = append(rows, fmt.Sprintf("('%s', %d, '%s', '-')", key, i, o.ID))
			}

			_, err = tx.ExecContext(ctx, `INSERT INTO orders (key, n, id, process) VALUES `+strings.Join(rows, ", "))
			return errors.Join(err, publisher.Publish(k.topics, messages...))
		})
		if err != nil {
			return err
		}
	}

	return nil
}

func kafkaKey(i int) string { return fmt.Sprintf("key-%d", i) }

func drawOrder(random *rand.Rand, n int64) (key string, o order) {
	key = kafkaKey(random.IntN(kafkaKeys))
	if random.IntN(4) == 0 {
		key = kafkaKey(random.IntN(hotKeys))
	}
	if random.IntN(100) == 0 {
		o.Failures = 1 + random.IntN(2)
	}

	o.ID = fmt.Sprintf("%s#%d", key, n)
	return key, o
}

// report counts the events that the broker and the database have seen.
func (k *kafkaSite) report(ctx context.Context) error {
	if k.fake != nil {
		for _, group := range k.groups() {
			k.counts.add("rebalances of the two groups", int(k.fake.GroupInfo(group).Epoch))
		}
	}

	k.counts.add("duplicate records", int(k.records.Load()-k.orders.Load()))

	for _, c := range []struct{ name, rows string }{
		{"failed messages stored in the retry queue", `stored WHERE failed`},
		{"messages stored behind them", `stored WHERE NOT failed`},
		{"orders committed", `orders`},
		{"effects without Batch", `effects WHERE consumer = '` + billing + `'`},
		{"effects with Batch", `effects WHERE consumer = '` + ledger + `'`},
		{"of them in shared transactions", `(SELECT count(*) OVER (PARTITION BY tx) AS n FROM effects WHERE consumer = '` + ledger + `') AS e WHERE n > 1`},
	} {
		var n int
		if err := k.db.QueryRowContext(ctx, `SELECT count(*) FROM `+c.rows).Scan(&n); err != nil {
			return err
		}
		k.counts.add(c.name, n)
	}

	return nil
}
