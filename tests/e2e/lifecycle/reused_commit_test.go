package lifecycle_test

import (
	"context"
	"database/sql"
	"sync"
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
func TestA27_SupersededMessageMovesWithTheCommit(t *testing.T) {
	for _, engine := range engines[1:] {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			for mode, cfg := range map[string]router.SubscriberConfig{
				"transactional": {}, "serializable": {Isolation: sql.LevelSerializable}, "shared": {Batch: 2},
				"leased": {Mode: router.Leased}, "batch": {}, "handler commits": {},
			} {
				t.Run(mode, func(t *testing.T) { supersede(t, db, mode, cfg) })
			}
		})
	}
}

func supersede(t *testing.T, db *database, mode string, cfg router.SubscriberConfig) {
	require.NoError(t, db.clear())
	assertKept := func() {
		dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
		if assert.NoError(t, err) && assert.Len(t, dead, 1) {
			assert.Contains(t, dead[0].LastError, "message_id_reused")
		}
	}
	handle := func(msg *message.Message) error {
		if string(msg.Payload) == "first" {
			return middleware.Permanent(errInjected)
		}
		if tx, err := uow.Tx[*sql.Tx](msg.Context()); err == nil && mode == "handler commits" {
			return tx.Commit()
		}
		return nil
	}
	r, err := router.New(router.Config{Inbox: db.inbox, Strict: true, AcceptWarnings: []string{"database_can_lose_messages"}}, nil)
	require.NoError(t, err)
	arrived := make(chan struct{}, 10)
	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if string(msg.Payload) == "second" {
				arrived <- struct{}{}
			}
			produced, err := next(msg)
			if err == nil && string(msg.Payload) == "second" && mode != "handler commits" {
				assertKept()
			}
			return produced, err
		}
	})
	sys, source := newSystem(&config{}, db), newBroker()
	if cfg.Ordered = router.Off; mode == "batch" {
		r.AddBatchHandler("billing", "orders", router.Configure(source, cfg), router.BatchConfig{MaxMessages: 2, Wait: 100 * time.Millisecond},
			func(_ context.Context, all []*message.Message) ([]*message.Message, error) {
				return nil, handle(all[0])
			})
	} else {
		r.AddConsumerHandler("billing", "orders", router.Configure(source, cfg), handle)
	}
	require.NoError(t, sys.launch(r.Run, r.Running()))
	defer func() { require.NoError(t, sys.stop()) }()
	deliver := func(id, payload string) {
		assert.NoError(t, source.deliver(message.NewMessage(id, []byte(payload)), false))
	}
	deliver("id", "first")
	var delivering sync.WaitGroup
	delivering.Go(func() { deliver("id", "second") })
	if mode == "batch" || mode == "shared" {
		<-arrived // another ID could evict the first from the table that detects a reuse
		deliver("other", "")
	}
	delivering.Wait()
	assertKept()
}
