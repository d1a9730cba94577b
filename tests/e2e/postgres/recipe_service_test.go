package postgres_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// recipeService runs a recipe on two replicas. It has no forwarder, so the test decides when and
// where each outbox message is delivered.
type recipeService struct {
	t        *testing.T
	pool     *sqlx.DB
	db       *sql.DB
	work     *uow.UnitOfWork
	events   message.Publisher
	replicas [2]fake.Subscriber
}

func newRecipeService(t *testing.T, schema string, add func(*recipeService, *router.Router, message.Subscriber)) *recipeService {
	pool := fixture.NewPostgres(t)
	pool.MustExec(schema)
	work := uow.New(uow.SQL(pool.DB), dialect.Postgres)
	s := &recipeService{t: t, pool: pool, db: uow.Ambient(work), work: work, events: outboxstore.New(work).Publisher()}
	t.Cleanup(func() { require.NoError(t, s.db.Close()) })

	for i := range s.replicas {
		r, err := router.New(router.Config{
			Inbox: inboxstore.New(work), Strict: true, AcceptWarnings: []string{"database_can_lose_messages", "ordering_unknown"},
		}, watermill.NopLogger{})
		require.NoError(t, err)

		s.replicas[i] = make(fake.Subscriber, 100)
		add(s, r, s.replicas[i])
		running, err := testutil.Start(t.Context(), r)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, running.Wait()) })
	}

	return s
}

type outboxRow struct {
	ID, Payload string
	Due         time.Time
}

// outbox returns a topic's messages, oldest first.
func (s *recipeService) outbox(topic string) (rows []outboxRow) {
	require.NoError(s.t, s.pool.Select(&rows, `SELECT message_id AS id, payload, due_at AS due
		FROM outbox_messages WHERE topic = $1 ORDER BY seq`, topic))
	return rows
}

// send delivers a message to a replica. Like a broker, it redelivers after a nack.
func (s *recipeService) send(replica int, row outboxRow) (acked <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		for s.t.Context().Err() == nil {
			msg := message.NewMessage(row.ID, []byte(row.Payload))
			s.replicas[replica] <- msg

			select {
			case <-msg.Acked():
				close(done)
				return
			case <-msg.Nacked():
			case <-s.t.Context().Done():
			}
		}
	}()

	return done
}

// deliver sends each message to both replicas together, and waits for their acks.
func (s *recipeService) deliver(rows ...outboxRow) {
	for _, row := range rows {
		first := s.send(0, row)
		second := s.send(1, row)
		testutil.Receive(s.t, "the first replica's ack", first)
		testutil.Receive(s.t, "the second replica's ack", second)
	}
}

func (s *recipeService) awaitLockWait() {
	const query = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
	testutil.EventuallyNoError(s.t, "a session that waits for a lock", func() error {
		var waiting int
		if err := s.pool.Get(&waiting, query); err != nil {
			return err
		}
		return fixture.AtLeast(waiting, 1)
	})
}

func inBackground(run func() error) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- run() }()
	return ended
}
