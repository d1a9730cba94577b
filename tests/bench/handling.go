package main

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// workers is the default number of messages handled concurrently.
const workers = 16

// handlingCases call the middlewares directly, without a broker, for new messages (H1) and duplicates (H5).
func handlingCases() []benchmark {
	var all []benchmark
	for _, d := range drivers {
		all = append(all, benchmark{
			name: "H1 handling, " + d.name,
			lines: []line{
				{"H1", d.name + ", handling with the inbox / hand-written inbox, same statement", "msg/s", "ours", "same", atLeast(0.95)},
				{"H1", d.name + ", … / hand-written inbox, bare INSERT", "msg/s", "ours", "bare", target{}},
				{"H1", d.name + ", … / transaction without an inbox", "msg/s", "ours", "plain", target{}},
				{"H1", d.name + ", hand-written inbox, bare INSERT / transaction without an inbox", "msg/s", "bare", "plain", target{}},
			},
			open: func(t *T) []side { return freshSides(t, d) },
		})
	}

	for _, d := range drivers {
		all = append(all, benchmark{
			name: "H5 duplicates, " + d.name,
			lines: []line{
				{"H5", d.name + ", skipping a duplicate / hand-written, same statement", "msg/s", "ours", "same", atLeast(0.95)},
				{"H5", d.name + ", … / hand-written, bare INSERT", "msg/s", "ours", "bare", target{}},
			},
			open: func(t *T) []side { return duplicateSides(t, d) },
		})
	}

	return all
}

func freshSides(t *T, d driver) []side {
	h := openHandling(t, d)
	n := t.size(4000)
	return []side{
		h.fresh("ours", n, true, deliverer(h.a)),
		h.fresh("same", n, true, handWritten(h.a, sameStaging(t))),
		h.fresh("bare", n, true, handWritten(h.a, bareStaging)),
		h.fresh("plain", n, false, handWritten(h.a, nil)),
	}
}

func duplicateSides(t *T, d driver) []side {
	h := openHandling(t, d)
	ids := h.handled(t, t.size(6000))
	return []side{
		h.again("ours", ids, deliverer(h.a)),
		h.again("same", ids, handWritten(h.a, sameStaging(t))),
		h.again("bare", ids, handWritten(h.a, bareStaging)),
	}
}

// handling is a database on which messages are handled.
type handling struct {
	db database
	a  access
}

func openHandling(t *T, d driver) *handling {
	h := &handling{db: d.database(t)}
	h.a = d.open(t, h.db.dsn, workers)
	return h
}

// handle processes the message with the given ID.
type handle func(ctx context.Context, id string) error

func (h handle) all(t *T, ids []string) time.Duration {
	return parallel(t, workers, len(ids), func(ctx context.Context, i int) error { return h(ctx, ids[i]) })
}

// fresh measures the handling of new messages.
func (h *handling) fresh(name string, n int, inbox bool, take handle) side {
	return func(t *T) figures {
		h.db.empty(t)
		took := take.all(t, newIDs(n))
		h.db.requireHandled(t, n, inbox)
		return figures{name: rate(n, took)}
	}
}

// handled handles n new messages and returns their IDs.
func (h *handling) handled(t *T, n int) []string {
	ids := newIDs(n)
	deliverer(h.a).all(t, ids)
	return ids
}

// again measures the handling of duplicates.
func (h *handling) again(name string, ids []string, take handle) side {
	return func(t *T) figures {
		took := take.all(t, ids)
		h.db.requireHandled(t, len(ids), true)
		return figures{name: rate(len(ids), took)}
	}
}

// deliverer delivers a message to the library's middlewares, as a Watermill router would.
func deliverer(a access) handle {
	handler := message.HandlerFunc(func(msg *message.Message) ([]*message.Message, error) {
		return nil, a.effect(msg.Context(), msg.UUID)
	})
	once := middleware.Inbox(inboxstore.New(a.work), middleware.InboxConfig{Consumer: func(*message.Message) string { return consumer }})

	handler = middleware.UnitOfWork(a.work, middleware.UnitOfWorkConfig{})(once(handler))
	return func(ctx context.Context, id string) error {
		_, err := handler(message.NewMessageWithContext(ctx, id, payload))
		return err
	}
}

// handWritten handles a message as a careful service would without the library. If s is nil, it uses no inbox.
func handWritten(a access, s *staging) handle {
	return func(ctx context.Context, id string) error {
		return a.transaction(ctx, func(tx byHand) (bool, error) {
			if s != nil {
				if fresh, err := tx.stage(ctx, s, id); err != nil || !fresh {
					return false, err
				}
			}
			return true, tx.effect(ctx, id)
		})
	}
}

// payload is the body of every message.
var payload = []byte(`{"order_id":"8d7f0b2c-5f7a-4b1e-9a51-5b7b0c7d0f11","amount":1299,"currency":"EUR","lines":[1,2,3]}`)

// newIDs returns n IDs in Watermill's default format.
func newIDs(n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = watermill.NewUUID()
	}
	return ids
}
