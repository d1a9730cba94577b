//go:build extended

package lifecycle_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A middleware sees the rows that a crash directly after the commit would leave.
func TestA27_DeadMessageOutlastsTheCommitOfItsID(t *testing.T) {
	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			for mode, cfg := range map[string]router.SubscriberConfig{
				"transactional": {}, "serializable": {Isolation: sql.LevelSerializable}, "shared": {Batch: 2},
				"leased": {Mode: router.Leased}, "batch": {}, "handler commits": {}, "handler commits and fails": {}, "handler commits and panics": {},
			} {
				t.Run(mode, func(t *testing.T) { commitBesideDead(t, db, mode, cfg) })
			}

			if engine == "postgres" {
				commitBesideDead(t, db, "handler commits in SQL", router.SubscriberConfig{})
			}
		})
	}
}

func commitBesideDead(t *testing.T, db *database, mode string, cfg router.SubscriberConfig) {
	require.NoError(t, db.clear())

	assertKept := func() {
		causes := map[string]string{"first": errInjected.Error()} // by payload
		if strings.HasPrefix(mode, "handler commits and") {
			causes["second"] = "the handler committed its transaction and then failed"
		}

		dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		assert.NoError(t, err)
		assert.Len(t, dead, len(causes))

		for _, listed := range dead {
			row, err := db.inbox.ReadDead(t.Context(), listed.Seq)
			if !assert.NoError(t, err) {
				continue
			}

			payload := string(row.Envelope.Message.Payload)
			assert.Contains(t, causes, payload)
			assert.Contains(t, row.LastError, causes[payload])
			delete(causes, payload)
		}
	}

	handle := func(msg *message.Message) error {
		if string(msg.Payload) == "first" {
			return middleware.Permanent(errInjected)
		}

		switch tx, _ := uow.Tx[*sql.Tx](msg.Context()); mode {
		case "handler commits":
			return tx.Commit()
		case "handler commits and fails":
			return errors.Join(tx.Commit(), errInjected)
		case "handler commits and panics":
			panic(errors.Join(tx.Commit(), errInjected))
		case "handler commits in SQL":
			_, err := tx.Exec("COMMIT")
			return err
		}

		return nil
	}

	r, err := router.New(router.Config{Inbox: db.inbox, AcceptWarnings: []string{"database_can_lose_messages"}}, nil)
	require.NoError(t, err)

	arrived := make(chan struct{}, 10)
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if string(msg.Payload) == "second" {
				arrived <- struct{}{}
			}
			produced, err := next(msg)
			if err == nil && string(msg.Payload) == "second" && !strings.HasPrefix(mode, "handler commits") {
				assertKept()
			}
			return produced, err
		}
	})

	sys := newSystem(&config{}, db)
	source := newBroker()
	cfg.Ordered = router.Off

	if mode == "batch" {
		r.AddBatchHandler("billing", "orders", router.Configure(source, cfg), router.BatchConfig{MaxMessages: 2, Wait: 100 * time.Millisecond},
			func(_ context.Context, all []*message.Message) ([]*message.Message, error) {
				return nil, handle(all[0])
			})
	} else {
		r.AddConsumerHandler("billing", "orders", router.Configure(source, cfg), handle)
	}

	require.NoError(t, sys.launch(r))
	defer func() { require.NoError(t, sys.stop()) }()

	deliver := func(id, payload string) {
		assert.NoError(t, source.deliver(message.NewMessage(id, []byte(payload)), false))
	}
	deliver("id", "first")
	var delivering sync.WaitGroup
	delivering.Go(func() { deliver("id", "second") })

	if mode == "batch" || mode == "shared" {
		<-arrived // the second payload arrives before the other message
		deliver("other", "")
	}

	delivering.Wait()
	assertKept()
}

func TestA27_UnhandledPayloadDoesNotSupersedeTheHandledPayload(t *testing.T) {
	for _, second := range []string{"skipped", "failed"} {
		t.Run(second, func(t *testing.T) {
			db := openDatabase(t, "sqlite")
			r, err := router.New(router.Config{Inbox: db.inbox, AcceptWarnings: []string{"database_can_lose_messages"}}, nil)
			require.NoError(t, err)
			sys := newSystem(&config{}, db)

			source := newBroker()
			deliver := func(payload string) {
				assert.NoError(t, source.deliver(message.NewMessage("id", []byte(payload)), false))
			}
			var failed atomic.Bool
			r.AddConsumerHandler("billing", "orders", router.Configure(source, router.SubscriberConfig{Ordered: router.Off}), func(msg *message.Message) error {
				if !failed.Swap(true) || string(msg.Payload) == "second" {
					return middleware.Permanent(errInjected)
				}
				return nil
			}).AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					switch { // the first payload succeeds after the second has found it dead
					case string(msg.Payload) == "first":
					case second == "skipped":
						deliver("first")
					default:
						defer deliver("first")
					}
					return next(msg)
				}
			})

			require.NoError(t, sys.launch(r))
			defer func() { require.NoError(t, sys.stop()) }()

			deliver("first")
			deliver("second")

			dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, dead, 1)
			kept, err := db.inbox.ReadDead(t.Context(), dead[0].Seq)
			require.NoError(t, err)
			require.Equal(t, "second", string(kept.Envelope.Message.Payload))
		})
	}
}
