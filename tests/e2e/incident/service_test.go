//go:build release

package incident_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime/metrics"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	consumers, poolSize = 20, 20
	// Each healthy consumer gets a message per interval, and makes a remote call in its transaction.
	interval, callTime = 100 * time.Millisecond, 20 * time.Millisecond
)

// The states of billing's dependency.
const (
	works int32 = iota
	hangs
	fails
)

var errUnavailable = errors.New("payment provider: status 503")

// service is one process with a failing consumer, billing, and healthy ones.
type service struct {
	dsn       string
	prefix    string // of the queues, so that a rerun gets no messages of a failed run
	admin     *sql.DB
	publisher *rabbitmq.Publisher
	stop      func()

	dependency atomic.Int32
	hung       atomic.Int64  // the calls that have begun to hang
	mayTimeOut chan struct{} // closed to let those calls time out
	peakHeap   atomic.Uint64
	log        logMeter

	// These fields count only the healthy consumers.
	sent, handled, running atomic.Int64
	overlaps               atomic.Int64 // the handlers that began while another was running
}

func consumerName(i int) string {
	if i == 0 {
		return "billing"
	}
	return fmt.Sprintf("worker%02d", i)
}

func startService(t *testing.T) *service {
	s := &service{dsn: servicetest.PostgresDSN(t), prefix: watermill.NewShortUUID() + "-", mayTimeOut: make(chan struct{})}
	s.admin = openPool(t, s.dsn, 2)
	require.NoError(t, migrate.Up(t.Context(), s.admin, dialect.Postgres))
	_, err := s.admin.ExecContext(t.Context(), "CREATE TABLE effects (consumer text, id text)")
	require.NoError(t, err)

	logger := watermill.NewStdLoggerWithOut(&s.log, false, false)
	broker := amqp.NewDurableQueueConfig(servicetest.AMQPURL(t))

	r, err := router.New(router.Config{
		Inbox: inboxstore.New(uow.New(uow.SQL(openPool(t, s.dsn, poolSize)), dialect.Postgres)),
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}, Strict: true,
	}, logger)
	require.NoError(t, err)

	for i := range consumers {
		subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: broker}, logger)
		require.NoError(t, err)
		r.AddConsumerHandler(consumerName(i), s.prefix+consumerName(i), subscriber, s.handler(consumerName(i)))
	}

	s.stop = testutil.Run(t, r)

	s.publisher, err = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: broker}, watermill.NopLogger{})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.publisher.Close()) })

	return s
}

func openPool(t *testing.T, dsn string, size int) *sql.DB {
	db, err := sql.Open("pgx", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	return db
}

func (s *service) handler(consumer string) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return err
		}

		if _, err := tx.ExecContext(msg.Context(), "INSERT INTO effects VALUES ($1, $2)", consumer, msg.UUID); err != nil {
			return err
		}

		if consumer == "billing" {
			return s.charge(msg.UUID)
		}
		if s.running.Add(1) > 1 {
			s.overlaps.Add(1)
		}
		defer s.running.Add(-1)

		time.Sleep(callTime)
		return uow.AfterCommit(msg.Context(), func() { s.handled.Add(1) })
	}
}

// charge calls the dependency. Half of the failures are permanent.
func (s *service) charge(id string) error {
	switch s.dependency.Load() {
	case works:
		return nil
	case hangs:
		s.hung.Add(1)
		time.Sleep(*phase / 2)
		<-s.mayTimeOut
	}

	err := fmt.Errorf("charge order %s: %w", id, errUnavailable)
	if n, _ := strconv.Atoi(id); n%2 == 0 {
		return middleware.Permanent(err)
	}

	return err
}

func order(n int) *message.Message {
	return message.NewMessage(strconv.Itoa(n), fmt.Appendf(nil, `{"order":%d,"note":"%0180d"}`, n, 0))
}

func (s *service) publishBilling(n int) error {
	for first := 0; first < n; first += 100 {
		var batch []*message.Message
		for i := first; i < min(n, first+100); i++ {
			batch = append(batch, order(i))
		}

		if err := s.publisher.Publish(s.prefix+"billing", batch...); err != nil {
			return err
		}
	}

	return nil
}

// loadOthers publishes to the healthy consumers at a steady rate. stop returns the number of messages.
func (s *service) loadOthers(t *testing.T) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	for i := 1; i < consumers; i++ {
		producers.Go(func() {
			next := time.Now().Add(interval * time.Duration(i) / consumers)
			for n := 0; ctx.Err() == nil; n++ {
				time.Sleep(time.Until(next))
				if assert.NoError(t, s.publisher.Publish(s.prefix+consumerName(i), order(n))) {
					s.sent.Add(1)
				}
				next = next.Add(interval)
			}
		})
	}

	stop = func() int {
		cancel()
		producers.Wait()
		return int(s.sent.Load())
	}
	t.Cleanup(func() { stop() })

	return stop
}

// measure runs a phase, and logs the messages per second of the healthy consumers. It also samples the heap.
func (s *service) measure(t *testing.T, name string, run func()) {
	began := time.Now()
	before := s.handled.Load()

	ctx, cancel := context.WithCancel(t.Context())
	var sampler sync.WaitGroup
	var perSecond []int64
	sampler.Go(func() {
		heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		last := before
		for ctx.Err() == nil {
			time.Sleep(20 * time.Millisecond)
			metrics.Read(heap)
			s.peakHeap.Store(max(s.peakHeap.Load(), heap[0].Value.Uint64()))

			if now := s.handled.Load(); time.Since(began) >= time.Duration(len(perSecond)+1)*time.Second {
				perSecond = append(perSecond, now-last)
				last = now
			}
		}
	})

	func() {
		defer sampler.Wait()
		defer cancel()
		run()
	}()

	rate := float64(s.handled.Load()-before) / time.Since(began).Seconds()
	t.Logf("%s: %s, %.0f messages/s of the other consumers, %d in the slowest second", name, time.Since(began).Round(time.Second), rate, slices.Min(append(perSecond, int64(rate))))
}

func (s *service) count(t *testing.T, query string) (n int) {
	require.NoError(t, s.admin.QueryRowContext(t.Context(), query).Scan(&n))
	return n
}

// await polls until query returns want. It fails if the result stops changing.
func (s *service) await(t *testing.T, want int, query string) {
	for last, changed := -1, time.Now(); last != want; time.Sleep(*phase / 20) {
		if n := s.count(t, query); n != last {
			last = n
			changed = time.Now()
		}
		require.Less(t, time.Since(changed), time.Minute+*phase, "%s: %d, want %d", query, last, want)
	}
}

// logMeter counts the log at the default level.
type logMeter struct{ lines, bytes, deadLines, deadBytes atomic.Int64 }

func (m *logMeter) Write(line []byte) (int, error) {
	m.lines.Add(1)
	m.bytes.Add(int64(len(line)))
	if bytes.Contains(line, []byte("event=message_dead")) {
		m.deadLines.Add(1)
		m.deadBytes.Add(int64(len(line)))
	}
	return len(line), nil
}
