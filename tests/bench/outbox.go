package main

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// outbox is a database for forwarding benchmarks. The library and the hand-written loop use the same driver.
type outbox struct {
	database
	pool  *pgxpool.Pool
	work  *uow.UnitOfWork
	store *outboxstore.Store
}

func newOutbox(t *T) *outbox {
	o := &outbox{database: newDatabase(t)}
	o.pool = newPool(t, o.dsn, workers)
	o.work = uow.New(pgxuow.Pool(o.pool), dialect.Postgres)
	o.store = outboxstore.New(o.work)
	return o
}

// fill replaces the outbox's contents with n rows for topic. If keys is positive, it assigns ordering keys round-robin.
func (o *outbox) fill(t *T, topic string, n, keys int) {
	o.empty(t)
	o.exec(t, `
		INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at, ordering_key)
		SELECT $1, gen_random_uuid()::text, $2, '{}', now(), CASE WHEN $3::int > 0 THEN 'key-' || i % greatest($3::int, 1) END
		FROM generate_series(1, $4::int) AS i`, topic, payload, keys, n)
	o.exec(t, `ANALYZE outbox_messages`)
}

// requireForwarded checks that the outbox has exactly n rows, all of them forwarded.
func (o *outbox) requireForwarded(t *T, n int) {
	require.Equal(t, n, o.count(t, `SELECT count(*) FROM outbox_messages WHERE state = 'forwarded'`), "rows kept")
	o.requireStaged(t, n)
}

// forward runs the library's forwarder until done is closed. The returned duration includes recording the
// results in the outbox.
func (o *outbox) forward(t *T, publisher message.Publisher, cfg outboxstore.ForwarderConfig, done <-chan struct{}) time.Duration {
	f, err := outboxstore.NewForwarder(o.store, publisher, cfg)
	require.NoError(t, err)
	_, ended := untilDone(t, f.Run, done)
	return ended
}

// untilDone calls run and cancels its context when done is closed. It returns the time until done was closed and the
// time until run returned.
func untilDone(t *T, run func(context.Context) error, done <-chan struct{}) (published, whole time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	ended := make(chan error, 1)
	began := time.Now()
	go func() { ended <- run(ctx) }()

	select {
	case <-done:
	case err := <-ended:
		t.Errorf("it ended before everything was published: %v", err)
		t.FailNow()
	}

	published = time.Since(began)
	cancel()
	require.NoError(t, <-ended)
	return published, time.Since(began)
}

// Like the library, the hand-written loop leases rows, publishes them and records the result. A
// transaction that stayed open during publishing would hold back vacuum, and rows that are neither leased
// nor locked would be published twice.
const (
	handClaim = `
		UPDATE outbox_messages SET state = 'leased', attempt = attempt + 1, lease_owner = 'loop', lease_token = $2, lease_until = now() + interval '1 minute'
		WHERE seq = ANY (ARRAY(
			SELECT seq FROM outbox_messages WHERE state = 'pending' AND ordering_key IS NULL AND due_at <= now()
			ORDER BY due_at, seq LIMIT $1 FOR UPDATE SKIP LOCKED))
		RETURNING seq, topic, message_id, payload, metadata`
	handDelete = `DELETE FROM outbox_messages WHERE seq = ANY ($1) AND lease_token = $2 AND state = 'leased'`
	handKeep   = `
		UPDATE outbox_messages SET state = 'forwarded', finished_at = now(), lease_token = NULL, lease_owner = NULL, lease_until = NULL
		WHERE seq = ANY ($1) AND lease_token = $2 AND state = 'leased'`
)

// handRow is an outbox row claimed by handLoop.
type handRow struct {
	seq             int64
	topic, id, meta string
	payload         []byte
}

// handLoop claims, publishes and completes rows until none are pending.
func (o *outbox) handLoop(ctx context.Context, receipt string, batch int, writeBack string, publish func(context.Context, []handRow) error) error {
	for {
		rows, err := o.pool.Query(ctx, handClaim, batch, receipt)
		if err != nil {
			return err
		}

		var claimed []handRow
		var seqs []int64
		for rows.Next() {
			var r handRow
			if err := rows.Scan(&r.seq, &r.topic, &r.id, &r.payload, &r.meta); err != nil {
				return err
			}
			claimed = append(claimed, r)
			seqs = append(seqs, r.seq)
		}

		if rows.Err() != nil || len(claimed) == 0 {
			return rows.Err()
		}

		if err := publish(ctx, claimed); err != nil {
			return err
		}

		if _, err := o.pool.Exec(ctx, writeBack, seqs, receipt); err != nil {
			return err
		}
	}
}
