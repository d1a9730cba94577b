package main

import (
	"context"
	"encoding/json"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file is the application: an order service, a billing consumer and a shipping consumer. The
// consumers contain no code for duplicate deliveries, partial failures or crashes. The other files
// run the application, inject failures and count the results.

// OrderPlaced and OrderCharged are the events. They are published as JSON payloads.
type (
	OrderPlaced struct {
		OrderID int64 `json:"order_id"`
		Cents   int64 `json:"cents"`
	}
	OrderCharged struct {
		OrderID int64 `json:"order_id"`
	}
)

// Topics holds the topic name of each event.
type Topics struct{ Placed, Charged string }

// Order is a row of the orders table.
type Order struct {
	ID    int64 `db:"id"`
	Cents int64 `db:"cents"`
}

// OrderService places orders.
type OrderService struct {
	Work   *uow.UnitOfWork
	Outbox message.Publisher // writes to the outbox; the forwarder publishes after the commit
	Topic  string
}

// Place stores the order and writes its OrderPlaced event to the outbox, in one transaction.
//
// Place is idempotent: if the order already exists, it writes nothing. A caller that does not know
// whether an earlier call succeeded can safely call it again.
func (s OrderService) Place(ctx context.Context, order Order) error {
	return s.Work.Do(ctx, func(ctx context.Context) error {
		tx, err := uow.Tx[*sqlx.Tx](ctx)
		if err != nil {
			return err
		}

		result, err := tx.ExecContext(ctx, insertOrder(tx), order.ID, order.Cents)
		if err != nil {
			return err
		}

		inserted, err := result.RowsAffected()
		if err != nil {
			return err
		}
		if inserted == 0 {
			return nil // an earlier call stored the order and its event
		}

		placed, err := event(OrderPlaced{OrderID: order.ID, Cents: order.Cents})
		if err != nil {
			return err
		}

		placed.SetContext(ctx)
		return s.Outbox.Publish(s.Topic, placed)
	}, uow.Retry(10)) // retry in a new transaction after a deadlock or a busy database
}

// Charge is the handler of the billing consumer. The charge, the returned event and the inbox row
// that deduplicates the message are committed in one transaction.
func Charge(msg *message.Message) ([]*message.Message, error) {
	var placed OrderPlaced
	if err := json.Unmarshal(msg.Payload, &placed); err != nil {
		return nil, err
	}

	tx, err := uow.Tx[*sqlx.Tx](msg.Context())
	if err != nil {
		return nil, err
	}

	insert := tx.Rebind(`INSERT INTO charges (order_id, cents) VALUES (?, ?)`)
	if _, err := tx.ExecContext(msg.Context(), insert, placed.OrderID, placed.Cents); err != nil {
		return nil, err
	}

	charged, err := event(OrderCharged{OrderID: placed.OrderID})
	if err != nil {
		return nil, err
	}

	return message.Messages{charged}, nil
}

// Ship is the handler of the shipping consumer.
func Ship(msg *message.Message) error {
	var charged OrderCharged
	if err := json.Unmarshal(msg.Payload, &charged); err != nil {
		return err
	}

	tx, err := uow.Tx[*sqlx.Tx](msg.Context())
	if err != nil {
		return err
	}

	insert := tx.Rebind(`INSERT INTO shipments (order_id) VALUES (?)`)
	_, err = tx.ExecContext(msg.Context(), insert, charged.OrderID)
	return err
}

func event(payload any) (*message.Message, error) {
	text, err := json.Marshal(payload)
	if err != nil {
		return nil, err
	}
	return message.NewMessage(watermill.NewULID(), text), nil
}
