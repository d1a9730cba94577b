//go:build extended

package cli_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// projection is the consumer "timeline", which appends each payload of a Kafka topic to a table.
type projection struct {
	t     *testing.T
	tool  cli
	db    *sqlx.DB
	store *inboxstore.Store
	topic *kafkatest.Topic
}

func newProjection(t *testing.T) projection {
	db, dsn := fixture.OpenPostgresDSN(t)
	db.MustExec("CREATE TABLE timeline (position serial, event text)")
	return projection{t, buildCLI(t).on(dsn), db, inboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres)), kafkatest.NewFake(t, 1)}
}

// runUntil runs the consumer until it has committed the offset and has those stored messages.
func (p projection) runUntil(offset int64, want inboxstore.Stored, failures map[string]error) {
	t := p.t
	db := uow.Ambient(p.store.UnitOfWork())
	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: p.topic.Brokers, ConsumerGroup: p.topic.Name}, nil)
	require.NoError(t, err)

	r, err := router.New(router.Config{Inbox: p.store, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}}, nil)
	require.NoError(t, err)

	r.AddConsumerHandler("timeline", p.topic.Name, subscriber, func(msg *message.Message) error {
		if err := failures[string(msg.Payload)]; err != nil {
			return err
		}
		_, err := db.ExecContext(msg.Context(), "INSERT INTO timeline (event) VALUES ($1)", string(msg.Payload))
		return err
	})

	stop := testutil.Run(t, r)

	testutil.EventuallyNoError(t, "the stored messages and the committed offset", func() error {
		stored, err := p.store.Stored(t.Context(), "timeline")
		if err != nil {
			return err
		}
		if stored != want {
			return fmt.Errorf("the inbox has %+v, want %+v", stored, want)
		}
		if committed := p.topic.Committed(t, p.topic.Name); committed != offset {
			return fmt.Errorf("the offset is %d, want %d", committed, offset)
		}
		return nil
	}, testutil.Every(20*time.Millisecond))

	stop()
	require.NoError(t, errors.Join(subscriber.Close(), db.Close()))
	p.db.MustExec("DELETE FROM inbox_schema_routers") // saves the wait for the heartbeat to expire
}

// confirm runs a command with --yes, and returns its standard error.
func (p projection) confirm(line string) string {
	code, _, stderr := p.tool.run(p.t, strings.Fields(line+" --yes")...)
	require.Zero(p.t, code, stderr)
	return stderr
}

func (p projection) events() (events []string) {
	require.NoError(p.t, p.db.Select(&events, "SELECT event FROM timeline ORDER BY position"))
	return events
}

func TestF9_AdviceOfForgetRebuildsFromKafka(t *testing.T) {
	t.Parallel()

	p := newProjection(t)
	events := []string{"processed", "dead", "retrying", "blocked"}
	for _, event := range events {
		p.topic.Produce(t, kgo.KeyStringRecord("order-1", event))
	}

	bug := errors.New("unknown event")
	p.runUntil(4, inboxstore.Stored{Dead: 1, Waiting: 2}, map[string]error{"dead": middleware.Permanent(bug), "retrying": bug})

	advice := regexp.MustCompile("(?m)^  watermill-inbox (.+)").FindAllStringSubmatch(p.confirm("inbox forget timeline"), -1)
	require.NotEmpty(t, advice)

	for _, command := range advice {
		p.confirm(command[1])
	}

	rewind := kmsg.NewPtrDeleteGroupsRequest() // a new group starts at the oldest offset
	rewind.Groups = []string{p.topic.Name}
	response, err := rewind.RequestWith(t.Context(), p.topic.Client)
	require.NoError(t, err)
	require.Zero(t, response.Groups[0].ErrorCode)

	p.db.MustExec("DELETE FROM timeline")
	p.runUntil(4, inboxstore.Stored{}, nil)
	require.Equal(t, events, p.events())
}

func TestF9_AdviceOfForgetRebuildsFromAcceptedMessages(t *testing.T) {
	t.Parallel()

	p := newProjection(t)
	accept := func(event string) {
		e := outboxstore.Envelope{Topic: p.topic.Name, OrderingKey: "order-1", Message: message.NewMessage(event, []byte(event))}
		_, err := p.store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "timeline", Envelope: e})
		require.NoError(t, err)
	}

	accept("placed")
	p.runUntil(0, inboxstore.Stored{}, nil)
	accept("paid")

	require.Contains(t, p.confirm("inbox forget timeline"), "let the consumer finish them")

	p.runUntil(0, inboxstore.Stored{}, nil)
	require.NotContains(t, p.confirm("inbox forget timeline"), "WARNING")

	accept("placed")
	accept("paid")
	p.db.MustExec("DELETE FROM timeline")
	p.runUntil(0, inboxstore.Stored{}, nil)
	require.Equal(t, []string{"placed", "paid"}, p.events())
}
