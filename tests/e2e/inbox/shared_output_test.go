//go:build extended

package inbox_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	deliveries "github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// outputFixture delivers groups of messages that each share one transaction. It runs in a synctest
// bubble, so that the grouping does not depend on the machine's speed.
type outputFixture struct {
	t      *testing.T
	admin  *sqlx.DB
	routed context.Context // has the publish topic "out"
	db     fixture.Pool
	outbox *outboxstore.Store
	stager middleware.Stager // replaces outbox in the middleware, if set
	runs   int

	tenants func(*message.Message) (tenant, key string) // InboxConfig.IdempotencyKey
}

// routedContext returns the context of a handler whose publish topic is "out".
func routedContext(t *testing.T) context.Context {
	r, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	require.NoError(t, err)
	in := make(fake.ManualSubscription, 1)
	seen := make(chan context.Context, 1)
	in <- message.NewMessage("a", nil)
	close(in)

	r.AddHandler("racer", "in", in, "out", &fake.Publisher{}, func(msg *message.Message) ([]*message.Message, error) {
		seen <- context.WithoutCancel(msg.Context())
		return nil, nil
	})

	require.NoError(t, r.Run(t.Context()))
	return <-seen
}

// handler returns a function that delivers the space-separated IDs together, and returns the errors
// by ID. A message whose ID starts with "c" has its ID as its correlation ID.
func (f *outputFixture) handler(fn message.HandlerFunc) func(ids string) map[string]error {
	var open chan struct{}
	identity := racer
	identity.IdempotencyKey = f.tenants

	handle := middleware.Shared(f.db.Work, inboxstore.New(f.db.Work), middleware.SharedConfig{Inbox: identity, Outbox: cmp.Or[middleware.Stager](f.stager, f.outbox)})(
		func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "gate" {
				<-open
				return nil, fixture.ErrPlanned
			}
			f.runs++
			return fn(msg)
		})

	return func(ids string) map[string]error {
		f.runs = 0
		open = make(chan struct{})

		var all sync.WaitGroup
		var mu sync.Mutex
		failed := map[string]error{}
		for id := range strings.FieldsSeq("gate " + ids) {
			msg := message.NewMessage(id, nil)
			if id[0] == 'c' {
				msg.Metadata.Set(deliveries.CorrelationKey, id)
			}

			msg.SetContext(&deliveries.Delivery{Context: f.routed, Message: msg, Original: deliveries.Capture(msg)})

			all.Go(func() {
				if _, err := handle(msg); err != nil && id != "gate" {
					mu.Lock()
					defer mu.Unlock()
					failed[id] = err
				}
			})

			synctest.Wait()
		}

		close(open)
		all.Wait()
		return failed
	}
}

// column returns the rows of query, separated by spaces.
func (f *outputFixture) column(query string) string {
	var all []string
	require.NoError(f.t, f.admin.Select(&all, query))
	return strings.Join(all, " ")
}

func (f *outputFixture) stored() string {
	return f.column(`SELECT message_id FROM outbox_messages ORDER BY seq`)
}

// inserts returns the number of rows of each committed insert into the outbox.
func (f *outputFixture) inserts() string {
	return f.column(`SELECT count(*) FROM outbox_messages GROUP BY xmin::text, cmin::text ORDER BY min(seq)`)
}

// alter runs the statement change, and runs undo when the test ends.
func (f *outputFixture) alter(change, undo string) {
	_, err := f.admin.Exec(change)
	require.NoError(f.t, err)
	f.t.Cleanup(func() {
		_, err := f.admin.Exec(undo)
		assert.NoError(f.t, err)
	})
}

// exec runs query in the transaction of ctx.
func (f *outputFixture) exec(ctx context.Context, query string) error {
	conn, err := f.db.Work.Conn(ctx)
	if err == nil {
		_, err = conn.Exec(ctx, query)
	}
	return err
}

// labelingOutbox is a wrapper that updates the rows that it has just inserted.
type labelingOutbox struct{ f *outputFixture }

func (o labelingOutbox) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	if err := o.f.outbox.Stage(ctx, topic, messages...); err != nil {
		return err
	}
	return o.f.exec(ctx, `UPDATE outbox_messages SET source = 'labeled'`)
}

func keyedEvent(ctx context.Context, id string) *message.Message {
	event := message.NewMessageWithContext(ctx, id, []byte(`{}`))
	outboxstore.SetOrderingKey(event, "key")
	return event
}

func returnsEvent(msg *message.Message) ([]*message.Message, error) {
	return message.Messages{message.NewMessage(msg.UUID, []byte(`{}`))}, nil
}

func returnsKeyedEvent(msg *message.Message) ([]*message.Message, error) {
	return message.Messages{keyedEvent(msg.Context(), msg.UUID)}, nil
}

// A21, C1: a shared transaction inserts the returned messages with one statement, and the result is
// the same as with one statement per handler.
func TestA21_C1_OutputIsInsertedTogether(t *testing.T) {
	cases := map[string]func(*testing.T, *outputFixture){
		"one statement": func(t *testing.T, f *outputFixture) {
			require.Empty(t, f.handler(returnsEvent)("c1 b c2"))
			require.Equal(t, "3", f.inserts())
			require.Equal(t, 3, f.runs)
			require.Equal(t, "c1 none c2", f.column(`SELECT coalesce(metadata::json->>'correlation_id', 'none') FROM outbox_messages ORDER BY seq`))
		},
		"one statement with an ordering key": func(t *testing.T, f *outputFixture) {
			require.Empty(t, f.handler(returnsKeyedEvent)("z a m"))
			require.Equal(t, "3", f.inserts())
			require.Equal(t, "z a m", f.stored())
		},
		"reused message": func(t *testing.T, f *outputFixture) {
			event := message.NewMessage("", []byte{0})
			require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
				event.UUID = msg.UUID
				event.Payload[0] = msg.UUID[0]
				return message.Messages{event}, nil
			})("a b"))
			require.Equal(t, "aa bb", f.column(`SELECT message_id || encode(payload, 'escape') FROM outbox_messages ORDER BY seq`))
		},
		"large output": func(t *testing.T, f *outputFixture) {
			require.Empty(t, f.handler(func(msg *message.Message) (events []*message.Message, _ error) {
				for i := range 500 {
					events = append(events, keyedEvent(msg.Context(), fmt.Sprint(msg.UUID, i)))
				}
				return events, nil
			})("a b d"))
			require.Equal(t, "1000 500", f.inserts())
			require.Equal(t, 3, f.runs)
		},
		"duplicates": func(t *testing.T, f *outputFixture) {
			deliver := f.handler(func(msg *message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage(msg.UUID[:1], nil)}, nil
			})
			require.Empty(t, deliver("a1 b1 a2"))
			require.Empty(t, deliver("b2 d1"))
			require.Equal(t, 2, f.runs)
			require.Equal(t, "a b d", f.stored())
		},
		"invalid":  badOutput(message.NewMessage("large", make([]byte, outboxstore.DefaultMaxPayload+1)), outboxstore.ErrInvalid),
		"conflict": badOutput(message.NewMessage("a", []byte(`other`)), outboxstore.ErrConflict),
		"handler publishes": ownOutput(func(ctx context.Context, f *outputFixture) error {
			return f.outbox.Publisher().Publish("out", keyedEvent(ctx, "own"))
		}, "a own b d"),
		"handler inserts with SQL": ownOutput(func(ctx context.Context, f *outputFixture) error {
			return f.exec(ctx, `INSERT INTO outbox_messages (topic, message_id, ordering_key, payload, metadata, due_at) VALUES ('out', 'own', 'key', '', '{}', now())`)
		}, "a own b d"),
		"handler publishes in a failed savepoint": ownOutput(func(ctx context.Context, f *outputFixture) error {
			_ = f.db.Work.Do(ctx, func(ctx context.Context) error {
				return errors.Join(f.outbox.Publisher().Publish("out", keyedEvent(ctx, "own")), fixture.ErrPlanned)
			})
			return nil
		}, "a b d"),
		"handler cancels": func(t *testing.T, f *outputFixture) {
			require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "b" {
					_, err := outboxstore.New(f.db.Work).Cancel(uowapi.Attach(context.Background(), msg.Context()), "out", "a")
					return nil, err
				}
				return returnsEvent(msg)
			})("a b d"))
			require.Equal(t, "d", f.column(`SELECT message_id FROM outbox_messages WHERE state = 'pending'`))
		},
		"handler appends a returned message": func(t *testing.T, f *outputFixture) {
			var outcome outboxstore.Outcome
			require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "c1" {
					return returnsEvent(msg)
				}
				results, err := f.outbox.Append(msg.Context(), outboxstore.FromMessage("out", message.NewMessage("c1", []byte(`{}`))))
				if err == nil {
					outcome = results[0].Outcome
				}
				return nil, err
			})("c1 c2"))

			require.Equal(t, outboxstore.AlreadyEnqueued, outcome)
			require.Equal(t, "c1", f.column(`SELECT metadata::json->>'correlation_id' FROM outbox_messages`))
		},
		"handler rolls back":                  rolledBackOutput(1),
		"handler rolls back and fills buffer": rolledBackOutput(1000),
		"handler panics": func(t *testing.T, f *outputFixture) {
			var panicked bool
			require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "b" && !panicked {
					panicked = true
					panic(fixture.ErrPlanned)
				}
				return message.Messages{message.NewMessage(fmt.Sprint(msg.UUID, f.runs), nil)}, nil
			})("a b d"))

			require.Equal(t, "a3 d4 b5", f.stored())
		},
		"wrapped outbox": func(t *testing.T, f *outputFixture) {
			f.stager = labelingOutbox{f}
			require.Empty(t, f.handler(returnsEvent)("a b"))
			require.Equal(t, "a b", f.column(`SELECT message_id FROM outbox_messages WHERE source = 'labeled' ORDER BY seq`))
		},
		"trigger": tenantOutput(`CREATE FUNCTION label() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.source = current_setting('app.tenant'); RETURN NEW; END $$;
			CREATE TRIGGER label BEFORE INSERT ON outbox_messages FOR EACH ROW EXECUTE FUNCTION label()`, `DROP FUNCTION label CASCADE`, "source"),
		"added column": tenantOutput(`ALTER TABLE outbox_messages ADD label text DEFAULT current_setting('app.tenant', true)`,
			`ALTER TABLE outbox_messages DROP label`, "label"),
		"changed default": tenantOutput(`ALTER TABLE outbox_messages ALTER last_error SET DEFAULT current_setting('app.tenant')`,
			`ALTER TABLE outbox_messages ALTER last_error DROP DEFAULT`, "last_error"),
		"added constraint": tenantOutput(`ALTER TABLE outbox_messages ADD CONSTRAINT own CHECK (message_id = current_setting('app.tenant')) NOT VALID`,
			`ALTER TABLE outbox_messages DROP CONSTRAINT own`, "message_id"),
		"row-level security": tenantOutput(`ALTER TABLE outbox_messages ENABLE ROW LEVEL SECURITY`,
			`ALTER TABLE outbox_messages DISABLE ROW LEVEL SECURITY`, "message_id"),
		"handler ignores a failed statement": func(t *testing.T, f *outputFixture) {
			failed := f.handler(func(msg *message.Message) ([]*message.Message, error) {
				if tx, err := uow.Tx[*sql.Tx](msg.Context()); assert.NoError(t, err) && msg.UUID == "a" {
					_, _ = tx.Exec(`SELECT 1/0`)
				}
				return returnsEvent(msg)
			})("a b d e")
			require.Len(t, failed, 1)
			require.Equal(t, "b d e", f.stored())
		},
	}

	admin, dsn := fixture.OpenPostgresDSN(t)
	routed := routedContext(t)
	for name, run := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := admin.Exec(`DELETE FROM outbox_messages; DELETE FROM inbox_messages`)
			require.NoError(t, err)
			synctest.Test(t, func(t *testing.T) {
				db := fixture.PQPrepared.Open(t, dsn, 1)
				backend.Of(db.Work).Forwards()
				run(t, &outputFixture{t: t, admin: admin, routed: routed, db: db, outbox: outboxstore.New(db.Work)})
				time.Sleep(time.Minute) // lets the notification goroutine exit
			})
		})
	}
}

// tenantOutput checks that after a schema change, each row is inserted with the transaction settings
// of its own handler. column must then equal the tenant.
func tenantOutput(change, undo, column string) func(*testing.T, *outputFixture) {
	return func(t *testing.T, f *outputFixture) {
		deliver := f.handler(func(msg *message.Message) ([]*message.Message, error) {
			if err := f.exec(msg.Context(), `SET LOCAL app.tenant = `+msg.UUID); err != nil {
				return nil, err
			}
			return returnsEvent(msg)
		})

		require.Empty(t, deliver("x y"))
		require.Equal(t, "2", f.inserts())

		f.alter(`DELETE FROM outbox_messages; `+change, undo)
		time.Sleep(time.Second) // the cached check of the table expires
		require.Empty(t, deliver("a b"))
		require.Equal(t, "a b", f.column(`SELECT `+column+` FROM outbox_messages ORDER BY seq`))
		require.Equal(t, "1 1", f.inserts())
		require.Equal(t, 2, f.runs)
	}
}

// rolledBackOutput checks that buffered output is not stored after a handler has run ROLLBACK and
// returned n messages. Outside a transaction, the insert would commit by itself.
func rolledBackOutput(n int) func(*testing.T, *outputFixture) {
	return func(t *testing.T, f *outputFixture) {
		require.Empty(t, f.handler(func(msg *message.Message) (events []*message.Message, _ error) {
			if f.runs != 2 {
				return message.Messages{message.NewMessage(fmt.Sprint(msg.UUID, f.runs), nil)}, nil
			}
			for i := range n {
				events = append(events, message.NewMessage(fmt.Sprint("rolled back ", i), nil))
			}
			return events, f.exec(msg.Context(), `ROLLBACK`)
		})("a b"))

		require.Equal(t, "a b", f.column(`SELECT left(message_id, 1) FROM outbox_messages ORDER BY 1 LIMIT 5`))
	}
}

// badOutput checks that only the message that returns event fails.
func badOutput(event *message.Message, want error) func(*testing.T, *outputFixture) {
	return func(t *testing.T, f *outputFixture) {
		failed := f.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "bad" {
				return message.Messages{message.NewMessage("valid", nil), event}, nil
			}
			return returnsEvent(msg)
		})("a bad b")

		require.Len(t, failed, 1)
		require.ErrorIs(t, failed["bad"], want)
		require.Equal(t, "a b", f.stored())
		require.Equal(t, "a b", f.column(`SELECT message_id FROM inbox_messages ORDER BY 1`))
	}
}

// ownOutput checks the order of an ordering key if the handler of "b" also calls write.
func ownOutput(write func(context.Context, *outputFixture) error, want string) func(*testing.T, *outputFixture) {
	return func(t *testing.T, f *outputFixture) {
		deliver := f.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID[0] == 'b' {
				if err := write(msg.Context(), f); err != nil {
					return nil, err
				}
			}
			return returnsKeyedEvent(msg)
		})

		require.Empty(t, deliver("a b d"))
		require.Equal(t, want, f.stored())

		_, err := f.admin.Exec(`DELETE FROM outbox_messages`)
		require.NoError(t, err)
		require.Empty(t, deliver("a2 b2 d2"))
		require.Equal(t, 3, f.runs, "the next transaction is not repeated")
	}
}
