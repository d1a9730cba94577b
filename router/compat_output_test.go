package router_test

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// payloadLog is a publisher that records payloads.
type payloadLog struct {
	mu       sync.Mutex
	payloads []string
}

func (p *payloadLog) Close() error { return nil }

func (p *payloadLog) Publish(_ string, messages ...*message.Message) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, msg := range messages {
		p.payloads = append(p.payloads, string(msg.Payload))
	}
	return nil
}

// The handler's publisher receives the messages that a middleware adds, and none that it derives from
// the committed messages.
func TestA10_MessagesThatAMiddlewareAdds(t *testing.T) {
	added := func(id string) *message.Message { return message.NewMessage(id, []byte("added")) }
	for name, change := range map[string]func(message.Messages) message.Messages{
		"same ID": func(out message.Messages) message.Messages { return append(out, added("returned")) },
		"first": func(out message.Messages) message.Messages {
			return append(message.Messages{added("returned")}, out...)
		},
		"replaced":   func(message.Messages) message.Messages { return message.Messages{added("audit")} },
		"overwrites": func(message.Messages) message.Messages { return message.Messages{added("returned")} },
		"renamed": func(out message.Messages) message.Messages {
			for i, msg := range out {
				out[i] = message.NewMessage("envelope", msg.Payload)
			}
			return append(out, added("audit"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, direct, runs := newBench(t), new(payloadLog), 0
				b.AddHandler("h", "in", router.Configure(b.subscriber(), router.SubscriberConfig{EnableInbox: router.Off}), "out", direct, func(*message.Message) ([]*message.Message, error) {
					runs++
					return message.Messages{message.NewMessage("returned", []byte("committed"))}, nil
				}).AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						produced, err := next(msg)
						return change(produced), err
					}
				})
				require.Equal(t, []string{"returned"}, slices.Collect(maps.Keys(b.outgoing(t, message.NewMessage("1", nil)))))
				require.Equal(t, []string{"added"}, direct.payloads)
				require.Equal(t, 1, runs)
			})
		})
	}
}

// replaceOnce replaces the output of its first run, and stops later runs with the error stop.
func replaceOnce(replacement *message.Message, stop error) message.HandlerMiddleware {
	var seen atomic.Bool
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if seen.Swap(true) {
				return nil, stop
			}
			_, err := next(msg)
			return message.Messages{replacement}, err
		}
	}
}

func returnsMessage(*message.Message) ([]*message.Message, error) {
	return message.Messages{message.NewMessage("returned", []byte("committed"))}, nil
}

// The second run would identify the added messages. Without it, an operator must decide.
func TestA10_OutputIsWithheldIfAMiddlewareStopsTheSecondRun(t *testing.T) {
	for name, stop := range map[string]error{"deduplicator": nil, "rate limiter": errors.New("too many requests")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, direct, other := newBench(t), new(payloadLog), message.NewMessage("returned", []byte("other"))
				other.Metadata.Set("header", "value")
				outboxstore.SetDetails(other, outboxstore.Envelope{Tenant: "acme", OrderingKey: "key", Source: "audit"})
				b.AddHandler("h", "in", b.subscriber(), "out", direct, returnsMessage).AddMiddleware(replaceOnce(other, stop))
				rows := b.outgoing(t, message.NewMessage("1", nil))
				require.Empty(t, direct.payloads)
				require.Len(t, rows, 2)
				delete(rows, "returned")
				for id, held := range rows {
					require.Equal(t, "other value", string(held.Message.Payload)+" "+held.Message.Metadata.Get("header"))
					require.Equal(t, []string{"out", "acme", "audit", ""}, []string{held.Topic, held.Tenant, held.Source, held.OrderingKey})
					require.True(t, held.DueAt.After(time.Now().AddDate(99, 0, 0)), held.DueAt)
					require.True(t, b.log.Has("error", "event=middleware_output_withheld", "message_uuid=1", id+" (was returned)"), b.log)
				}
			})
		})
	}
}

func TestA10_OutputThatCannotBeWithheldIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, tooLarge := newBench(t), message.NewMessage("large", make([]byte, outboxstore.DefaultMaxPayload+1))
		b.AddHandler("h", "in", b.subscriber(), "out", new(payloadLog), returnsMessage).AddMiddleware(replaceOnce(tooLarge, nil))
		require.Len(t, b.outgoing(t, message.NewMessage("1", nil)), 1)
		require.True(t, b.log.Has("error", "event=middleware_output_withheld", "could not be stored", "(was large)"), b.log)
	})
}

func TestA10_OutputIsWithheldInTheJoinedTransaction(t *testing.T) {
	db, _, tables := strictTables(t)
	b := newBench(t, tables, withInbox, func(c *router.Config) { c.EnableOutbox = router.On })
	broker, publish := oneID(t)
	joined := make(chan *sql.Tx, 1)
	b.AddHandler("h", "a", router.Configure(broker, router.SubscriberConfig{
		Joiner: func(context.Context) (uow.Joined, bool) {
			tx := <-joined
			joined <- tx
			return uow.Joined{Tx: tx, Abandon: tx.Rollback}, true
		},
	}), "out", new(payloadLog), returnsMessage).AddMiddleware(replaceOnce(message.NewMessage("other", nil), nil))
	b.start(t, t.Context())
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()
	joined <- tx
	publish("1")
	var rows int
	require.NoError(t, tx.QueryRow(`SELECT count(*) FROM outbox_messages`).Scan(&rows))
	require.Equal(t, 2, rows)
}
