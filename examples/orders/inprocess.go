package main

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/jmoiron/sqlx"
	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// runInProcess runs one pass in this process, with a SQLite file and the in-process broker (-broker).
func runInProcess(ctx context.Context, cfg config, p pass) (result, error) {
	dsn := sqliteDSN(filepath.Join(cfg.directory, p.slug+".db"))
	db, err := openPool("sqlite", dsn, sqliteConnections)
	if err != nil {
		return result{}, err
	}
	defer func() { _ = db.Close() }()

	if err := createTables(ctx, db, dialect.SQLite); err != nil {
		return result{}, err
	}

	count := newMemoryTally()
	dice := newDice(cfg.seed)
	broker := newBroker(cfg.workers, dice, count)

	exporter, stopServing, err := serveMetrics(cfg)
	if err != nil {
		return result{}, err
	}
	defer stopServing()

	app := newStack(db, dialect.SQLite, Topics{Placed: "orders_placed", Charged: "orders_charged"})

	routerConfig := app.routerConfig(p.inbox, countingMeterProvider{MeterProvider: exporter, count: count})
	routerConfig.Publisher = broker // with a Publisher, the router also runs the outbox forwarder

	r, err := router.New(routerConfig, newLogger(cfg))
	if err != nil {
		return result{}, err
	}

	injector := failureInjector{dice: dice}
	app.addConsumer(r, billing, broker.bind(billing, app.topics.Placed), injector)
	app.addConsumer(r, shipping, broker.bind(shipping, app.topics.Charged), injector)

	// Place the orders while the router runs, and close the router when no work is left.
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.Run(groupCtx) })
	group.Go(func() error { return app.placeOrders(groupCtx, cfg.orders, cfg.workers) })
	group.Go(func() error {
		err := awaitIdle(groupCtx, cfg, p, db, broker)
		return errors.Join(err, r.Close())
	})

	if err := group.Wait(); err != nil {
		return result{}, err
	}

	c, err := readCounts(ctx, db)
	return newResult(p.name, count, c, cfg.orders), err
}

// awaitIdle waits until all orders are placed, the broker is idle and the outbox is drained. It
// checks the broker before and after it queries the database, to detect a message that moves
// between the two during the query.
func awaitIdle(ctx context.Context, cfg config, p pass, db *sqlx.DB, b *broker) error {
	display := newProgress(cfg.stderr, p.name, cfg.orders)
	defer display.end()

	ticks := time.NewTicker(20 * time.Millisecond)
	defer ticks.Stop()

	for {
		select {
		case <-ticks.C:
		case <-ctx.Done():
			return ctx.Err()
		}

		before, idleBefore := b.idle()
		c, err := readCounts(ctx, db)
		if err != nil {
			return err
		}

		after, idleAfter := b.idle()
		display.show(c, "")

		brokerStayedIdle := idleBefore && idleAfter && before == after
		allPublished := c.Orders == cfg.orders && c.Unfinished == 0
		if brokerStayedIdle && allPublished {
			return nil
		}
	}
}
