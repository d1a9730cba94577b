package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// kafkaCases consume a backlog of keyed records.
func kafkaCases() []benchmark {
	return []benchmark{{
		name:  "K1 Kafka, shared transactions",
		lines: kafkaLines("K1", "Batch at 100", atLeast(0.8)),
		open:  kafkaWorkload{messages: 10000, batch: 100, workers: 4}.sides,
	}, {
		name:  "K2 Kafka, slow handler",
		lines: kafkaLines("K2", "5 ms handler, 32 concurrent", atLeast(0.9)),
		open:  kafkaWorkload{messages: 4000, handlerTime: 5 * time.Millisecond, inFlight: 32, workers: 32}.sides,
	}, {
		name:  "K3 Kafka, one message per transaction",
		lines: kafkaLines("K3", "32 concurrent", target{}),
		open:  kafkaWorkload{messages: 10000, inFlight: 32, workers: 32}.sides,
	}}
}

func kafkaLines(id, workload string, throughput target) []line {
	return []line{
		{id, "Kafka, 1,000 keys, " + workload + " / hand-written franz-go loop with an inbox", "msg/s", "ours", "by hand", throughput},
		{id, "…: allocations per message", "allocs", "ours allocs", "by hand allocs", target{}},
		{id, "…: client CPU time per message", "µs", "ours cpu", "by hand cpu", target{}},
	}
}

type kafkaWorkload struct {
	messages    int
	handlerTime time.Duration
	batch       int // messages per transaction on both sides; 0 means 1
	inFlight    int // of the library; 0 selects the default
	workers     int // of the hand-written loop
}

// kafkaBench is a filled topic, which each measurement consumes with a new group.
type kafkaBench struct {
	kafkaWorkload
	brokers []string
	topic   string
	db      database
	pool    *pgxpool.Pool
}

type kafkaHandler func(ctx context.Context, tx pgx.Tx, id string) error

func (w kafkaWorkload) sides(t *T) []side {
	w.messages = t.size(w.messages)
	b := &kafkaBench{kafkaWorkload: w, brokers: kafkaBrokers(t), topic: "bench-" + rand.Text(), db: newDatabase(t)}
	b.db.exec(t, `ALTER TABLE effects ADD seq serial`)
	b.pool = newPool(t, b.db.dsn, 36)
	b.fill(t)

	return []side{
		func(t *T) figures { return b.measure(t, "ours", b.ours) },
		func(t *T) figures { return b.measure(t, "by hand", b.byHand) },
	}
}

// kafkaBrokers returns the cluster that the environment names, or starts kfake.
func kafkaBrokers(t *T) []string {
	if list := os.Getenv("WATERMILL_INBOX_KAFKA_BROKERS"); list != "" {
		return strings.Split(list, ",")
	}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	return cluster.ListenAddrs()
}

// fill creates the topic and its records. The topic is deleted when the case ends.
func (b *kafkaBench) fill(t *T) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.brokers...))
	require.NoError(t, err)
	t.Cleanup(client.Close)

	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: b.topic, NumPartitions: 4, ReplicationFactor: -1}}
	created, err := create.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))

	t.Cleanup(func() {
		drop := kmsg.NewPtrDeleteTopicsRequest()
		drop.TopicNames = []string{b.topic}
		drop.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &b.topic}}
		_, err := drop.RequestWith(context.Background(), client)
		require.NoError(t, err)
	})

	keys := 1000
	if t.short {
		keys = 4
	}

	records := make([]*kgo.Record, b.messages)
	for i := range records {
		records[i] = &kgo.Record{
			Topic: b.topic, Key: []byte(strconv.Itoa(i % keys)), Value: []byte("{}"),
			Headers: []kgo.RecordHeader{{Key: kafka.UUIDHeaderKey, Value: []byte(keyedID(i%keys, i))}},
		}
	}

	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
}

// measure returns the figures of the named side, from the first handler call to the last commit. consume runs
// until its context is canceled.
func (b *kafkaBench) measure(t *T, name string, consume func(ctx context.Context, group string, handle kafkaHandler) error) figures {
	b.db.empty(t)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	began := sync.OnceValue(readUsage)
	allRan := make(chan struct{})
	var runs atomic.Int64
	running.Go(func() {
		defer cancel()

		err := consume(ctx, "bench-"+rand.Text(), func(ctx context.Context, tx pgx.Tx, id string) error {
			began()
			time.Sleep(b.handlerTime)
			if runs.Add(1) == int64(b.messages) {
				defer close(allRan)
			}
			return pgxTx{tx}.effect(ctx, id)
		})
		if err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("%w", err)
		}
	})

	select {
	case <-allRan:
	case <-ctx.Done():
	}

	for ctx.Err() == nil && b.db.count(t, `SELECT count(*) FROM effects`) < b.messages {
		time.Sleep(time.Millisecond)
	}

	before := began()
	after := readUsage()
	cancel()
	running.Wait()
	b.db.requireHandled(t, b.messages, true)
	require.Zero(t, b.db.count(t, `
		SELECT count(*) FROM (SELECT message_id, lag(message_id) OVER (PARTITION BY split_part(message_id, '/', 1) ORDER BY seq) FROM effects) AS e
		WHERE message_id < lag`), "messages that were overtaken by a later message of their key")

	return figures{
		name:             rate(b.messages, after.at.Sub(before.at)),
		name + " allocs": float64(after.allocations-before.allocations) / float64(b.messages),
		name + " cpu":    float64((after.cpu - before.cpu).Microseconds()) / float64(b.messages),
	}
}

func (b *kafkaBench) ours(ctx context.Context, group string, handle kafkaHandler) error {
	r, err := router.New(router.Config{Inbox: inboxstore.New(uow.New(pgxuow.Pool(b.pool), dialect.Postgres))}, nil)
	if err != nil {
		return err
	}

	sub, err := kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: b.brokers, ConsumerGroup: group, InFlight: b.inFlight}, nil)
	if err != nil {
		return err
	}

	r.AddConsumerHandler(consumer, b.topic, router.Configure(sub, router.SubscriberConfig{Batch: b.batch}), func(msg *message.Message) error {
		tx, err := uow.Tx[pgx.Tx](msg.Context())
		if err != nil {
			return err
		}
		return handle(msg.Context(), tx, msg.UUID)
	})

	return errors.Join(r.Run(ctx), sub.Close())
}

// byHand divides each poll among the workers by key, and commits the offsets when all have finished.
func (b *kafkaBench) byHand(ctx context.Context, group string, handle kafkaHandler) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.brokers...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(b.topic), kgo.DisableAutoCommit())
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		fetches := client.PollRecords(ctx, 2000)
		if err := fetches.Err(); err != nil {
			return err
		}

		shares := make([][]string, b.workers)
		for record := range fetches.RecordsAll() {
			key, err := strconv.Atoi(string(record.Key))
			if err != nil {
				return err
			}
			shares[key%b.workers] = append(shares[key%b.workers], string(record.Headers[0].Value))
		}

		errs := make([]error, b.workers)
		var working sync.WaitGroup
		for i, ids := range shares {
			working.Go(func() { errs[i] = b.handleByHand(context.WithoutCancel(ctx), ids, handle) })
		}

		working.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}

		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			return err
		}
	}
}

// handleByHand handles the new messages among ids in order. Each transaction inserts its inbox rows together.
func (b *kafkaBench) handleByHand(ctx context.Context, ids []string, handle kafkaHandler) error {
	const insert = `INSERT INTO inbox_messages (consumer, message_id) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING RETURNING message_id`
	for batch := range slices.Chunk(ids, max(1, b.batch)) {
		err := pgx.BeginFunc(ctx, b.pool, func(tx pgx.Tx) error {
			rows, _ := tx.Query(ctx, insert, consumer, batch) // CollectRows returns the error
			inserted, err := pgx.CollectRows(rows, pgx.RowTo[string])
			for i := 0; i < len(inserted) && err == nil; i++ {
				err = handle(ctx, tx, inserted[i])
			}
			return err
		})
		if err != nil {
			return err
		}
	}

	return nil
}
