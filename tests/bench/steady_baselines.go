package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
)

const (
	relayTable = `
		DROP TABLE IF EXISTS relay;
		CREATE TABLE relay (seq bigserial PRIMARY KEY, message_id text NOT NULL, payload bytea NOT NULL, finished_at timestamptz);
		CREATE INDEX ON relay (seq) WHERE finished_at IS NULL`
	relayAppend = `INSERT INTO relay (message_id, payload) VALUES ($1, $2)`
	relayAccept = `
		WITH fresh AS (INSERT INTO inbox_messages (consumer, message_id) VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING message_id)
		INSERT INTO relay (message_id, payload) SELECT message_id, $3 FROM fresh`
	// Without SKIP LOCKED, replicas take turns, which preserves the order.
	relayClaim = `
		WITH claimed AS (
			UPDATE relay SET finished_at = now()
			WHERE seq = ANY (ARRAY(SELECT seq FROM relay WHERE finished_at IS NULL ORDER BY seq LIMIT 100 FOR UPDATE))
			RETURNING seq, message_id, payload)
		SELECT message_id, payload FROM claimed ORDER BY seq`
	relayBatch = 100 // the LIMIT of relayClaim
)

// handEvents is a hand-written inbox and outbox.
func handEvents(t *T, round steadyRound) service {
	return handRelay(t, round, func(ctx context.Context, id string) error {
		return pgx.BeginFunc(ctx, round.pool, func(tx pgx.Tx) error {
			if fresh, err := (pgxTx{tx}).stage(ctx, bareStaging, id); err != nil || !fresh {
				return err
			}
			if err := (pgxTx{tx}).effect(ctx, id); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, relayAppend, id, payload)
			return err
		})
	}, func(_ context.Context, _ pgx.Tx, msg *message.Message) error {
		return round.arrivals.Publish("events", msg)
	})
}

// handAccepted is a hand-written durable inbox.
func handAccepted(t *T, round steadyRound) service {
	return handRelay(t, round, func(ctx context.Context, id string) error {
		_, err := round.pool.Exec(ctx, relayAccept, consumer, id, payload)
		return err
	}, func(ctx context.Context, tx pgx.Tx, msg *message.Message) error {
		round.arrivals.record(msg.UUID)
		return pgxTx{tx}.effect(ctx, msg.UUID)
	})
}

// handRelay passes the rows that insert commits to deliver. It commits its claim after the delivery, so a crash loses no message.
func handRelay(t *T, round steadyRound, insert handle, deliver func(context.Context, pgx.Tx, *message.Message) error) service {
	round.db.exec(t, relayTable)
	woken := make(chan struct{}, 1)
	wake := func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}

	relay := func(tx pgx.Tx) error {
		rows, _ := tx.Query(t.Context(), relayClaim) // CollectRows returns the error
		claimed, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (*message.Message, error) {
			msg := message.NewMessage("", nil)
			return msg, row.Scan(&msg.UUID, &msg.Payload)
		})
		if err != nil {
			return err
		}

		for _, msg := range claimed {
			if err := deliver(t.Context(), tx, msg); err != nil {
				return err
			}
		}

		if len(claimed) == relayBatch {
			wake()
		}

		return nil
	}

	return service{
		run: func(ctx context.Context) error {
			for {
				select {
				case <-ctx.Done():
					return nil
				case <-woken:
				case <-time.After(time.Second):
				}

				if err := pgx.BeginFunc(t.Context(), round.pool, relay); err != nil {
					return err
				}
			}
		},
		send: func(ctx context.Context, id string) error {
			defer wake()
			return insert(ctx, id)
		},
		finished: `SELECT count(finished_at) FROM relay`,
	}
}

// stockPoll replaces watermill-sql's default of 1 s, which would build a backlog between polls.
const stockPoll = 10 * time.Millisecond

// stockEvents is a hand-written inbox with Watermill's forwarder. watermill-sql v3 requires database/sql.
func stockEvents(t *T, round steadyRound) service {
	const topic = "outbox"
	round.db.exec(t, `DROP TABLE IF EXISTS watermill_outbox, watermill_offsets_outbox`)
	db := stdlib.OpenDBFromPool(round.pool)
	schema := wmsql.DefaultPostgreSQLSchema{}
	logger := watermill.NopLogger{}
	inner, err := wmsql.NewSubscriber(db, wmsql.SubscriberConfig{
		SchemaAdapter: schema, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{}, PollInterval: stockPoll,
	}, logger)
	require.NoError(t, err)
	require.NoError(t, inner.SubscribeInitialize(topic))
	subscriber := closeOnce{inner, sync.OnceValue(inner.Close)}
	f, err := forwarder.NewForwarder(subscriber, round.arrivals, logger, forwarder.Config{ForwarderTopic: topic})
	require.NoError(t, err)

	return service{
		run: func(ctx context.Context) error {
			return errors.Join(f.Run(ctx), f.Close(), subscriber.Close(), db.Close())
		},
		send: func(ctx context.Context, id string) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer func() { _ = tx.Rollback() }()

			if fresh, err := (sqlTx{tx: tx}).stage(ctx, naiveStaging, id); err != nil || !fresh {
				return err
			}

			if _, err := tx.ExecContext(ctx, insertEffect, id); err != nil {
				return err
			}

			into, err := wmsql.NewPublisher(tx, wmsql.PublisherConfig{SchemaAdapter: schema}, logger)
			if err != nil {
				return err
			}

			publisher := forwarder.NewPublisher(into, forwarder.PublisherConfig{ForwarderTopic: topic})
			if err := publisher.Publish("events", message.NewMessage(id, payload)); err != nil {
				return err
			}

			return tx.Commit()
		},
		finished: `SELECT count(*) FROM watermill_outbox, watermill_offsets_outbox WHERE "offset" <= offset_acked`,
	}
}

// riverAccepted is a River client that both inserts and works the jobs.
func riverAccepted(t *T, round steadyRound) service {
	client, err := tunedRiver.worker(round.pool, round.arrivals.record)
	require.NoError(t, err)

	return service{
		run: func(ctx context.Context) error { return runRiver(ctx, client) },
		send: func(ctx context.Context, id string) error {
			_, err := client.Insert(ctx, riverJob{id, payload}, nil)
			return err
		},
		finished: `SELECT count(*) FROM river_job WHERE state = 'completed'`,
		noInbox:  true,
	}
}
