package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	keys = 4                     // ordering keys per producer
	pace = 60 * time.Millisecond // mean interval between two orders of a key
)

// order is the message payload.
type order struct {
	ID string `json:"id"` // starts with the key and sequence number, to make histories readable
	// Failures is the number of attempts that fail in each Kafka consumer.
	Failures int `json:"failures,omitempty"`
	// Payment is the kind of payment, in a message to one of the chargers.
	Payment string `json:"payment,omitempty"`
}

func orderOf(msg *message.Message) (o order) {
	_ = json.Unmarshal(msg.Payload, &o) // the checks report a malformed message as an uncommitted order
	return o
}

// produce places orders sequentially for each key. After a restart, it continues from the last committed order.
func produce(ctx context.Context, s *stack, ready func()) error {
	publisher := s.outbox.Publisher()
	if s.publishes {
		direct, err := newPublisher(s.AMQPURL, s.logger)
		if err != nil {
			return err
		}
		defer func() { _ = direct.Close() }()
		publisher = direct
	}

	ready()
	var group sync.WaitGroup
	for i := range keys {
		group.Go(func() {
			key := fmt.Sprintf("%s/%d", s.Name, i)
			n := 0
			for ctx.Err() == nil {
				err := s.next(ctx, key, &n)
				if err == nil {
					err = s.place(ctx, publisher, key, n)
				}
				if err == nil {
					n++
				}

				select { // a failed order is retried with a new ID
				case <-time.After(rand.N(2 * pace)):
				case <-ctx.Done():
				}
			}
		})
	}

	group.Wait()
	return nil
}

// next loads a key's next sequence number into n at startup.
func (s *stack) next(ctx context.Context, key string, n *int) error {
	if *n > 0 {
		return nil
	}
	return s.db.QueryRowContext(ctx, s.engine.sql(`SELECT coalesce(max(n), 0) + 1 FROM orders WHERE "key" = $1`), key).Scan(n)
}

var errChangedMind = errors.New("the customer has changed their mind")

// place stores an order and, in the same transaction, enqueues it in the outbox and in the durable inbox. It does
// nothing if the order exists, so a commit with an unknown outcome can be retried.
func (s *stack) place(ctx context.Context, publisher message.Publisher, key string, n int) error {
	return s.work.Do(ctx, func(ctx context.Context) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}

		o := order{ID: fmt.Sprintf("%s#%d-%s", key, n, watermill.NewShortUUID())}
		result, err := tx.ExecContext(ctx, s.engine.sql(s.engine.insertOrder), key, n, o.ID, s.Name)
		if err != nil {
			return err
		}

		if inserted, err := result.RowsAffected(); err != nil || inserted == 0 {
			return err
		}

		payload, err := json.Marshal(o)
		if err != nil {
			return err
		}

		e := outboxstore.Envelope{Message: message.NewMessage(o.ID, payload), OrderingKey: key, OccurredAt: time.Now().Add(s.Clock)}
		accepted := []inboxstore.Envelope{{Consumer: shipping, Envelope: e}}
		if !s.basic() {
			accepted = append(accepted, inboxstore.Envelope{Consumer: labeling, Message: e.Message})
		}

		if _, err := s.inbox.Accept(ctx, accepted...); err != nil {
			return err
		}

		msg := message.NewMessageWithContext(ctx, o.ID, payload)
		outboxstore.SetDetails(msg, e)

		if err := publisher.Publish(s.queues()[billing], msg); err != nil {
			return err
		}

		if !s.basic() && rand.IntN(4) == 0 {
			if err := s.requestPayment(ctx, tx, o.ID); err != nil {
				return err
			}
		}

		if rand.IntN(20) == 0 {
			return errChangedMind
		}

		return nil
	})
}
