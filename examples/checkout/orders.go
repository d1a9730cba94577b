package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const schema = `
CREATE TABLE stock (item text PRIMARY KEY, available integer NOT NULL);
CREATE TABLE orders (
	id        text PRIMARY KEY,
	item      text NOT NULL,
	state     text NOT NULL,
	reason    text NOT NULL,
	placed_at text NOT NULL DEFAULT CURRENT_TIMESTAMP
);
CREATE INDEX orders_unfinished ON orders (placed_at) WHERE state IN ('pending', 'reversing');`

const paymentTimeout = 15 * time.Minute

var errSoldOut = errors.New("the item is sold out")

// validOrderID keeps an ID usable as the provider's idempotency key and in every message ID. HTTP
// trims a header, so the orders "1" and "1 " would otherwise share one payment.
var validOrderID = regexp.MustCompile(`^[\w-]{1,64}$`)

// state is the progress of an order's saga. docs/sagas.md has the diagram of the transitions.
type state string

const (
	pending   state = "pending"   // the item is reserved, and the charge is requested
	confirmed state = "confirmed" // the customer is charged and keeps the item
	declined  state = "declined"  // the provider refused the charge
	reversing state = "reversing" // the order is abandoned, but the customer may have been charged
	refunded  state = "refunded"  // the reversal refunded a charge
	canceled  state = "canceled"  // the reversal found no charge
)

func (s state) final() bool { return s != pending && s != reversing }

// An order buys one unit of an item. The client chooses the ID, and repeats it when it retries.
type order struct {
	ID, Customer, Item, Card string
	Cents                    int
}

// shop runs the saga. This file has its state transitions, and handlers.go has its steps.
type shop struct {
	db       *sql.DB
	work     *uow.UnitOfWork
	inbox    *inboxstore.Store
	outbox   *outboxstore.Store
	payments paymentClient
}

// place starts the saga. The order, its reservation, its charge request and its timeout commit
// together. place ignores an order whose ID already exists.
func (s *shop) place(ctx context.Context, o order) error {
	if !validOrderID.MatchString(o.ID) {
		return errors.New("an order ID must be 1 to 64 ASCII letters, digits, hyphens or underscores")
	}
	if o.Customer == "" || o.Cents <= 0 {
		return errors.New("an order needs a customer and a positive amount")
	}

	return s.work.Do(ctx, func(ctx context.Context) error {
		inserted, err := exec(ctx,
			`INSERT INTO orders (id, item, state, reason) VALUES ($1, $2, $3, 'placed') ON CONFLICT DO NOTHING`,
			o.ID, o.Item, pending)
		if err != nil {
			return err
		}
		if !inserted {
			return nil // the client has repeated its request
		}

		reserved, err := exec(ctx,
			`UPDATE stock SET available = available - 1 WHERE item = $1 AND available > 0`, o.Item)
		if err != nil {
			return err
		}
		if !reserved {
			return fmt.Errorf("%s: %w", o.Item, errSoldOut)
		}

		// Only this message has personal data, so only this message has a tenant; see erase.
		charge := encode(topicCharge, payload{Order: o.ID, Card: o.Card, Cents: o.Cents})
		outboxstore.SetIdempotencyKey(charge, o.Customer, "")
		charge.Metadata.Set(customerKey, o.Customer) // the outbox does not send the tenant to the broker

		if err := s.outbox.Stage(ctx, topicCharge, charge); err != nil {
			return err
		}

		timeout := encode(topicTimeout, payload{Order: o.ID})
		outboxstore.SetDueAt(timeout, time.Now().Add(paymentTimeout))
		return s.outbox.Stage(ctx, topicTimeout, timeout)
	}, uow.Retry(3))
}

// decide moves a pending order to confirmed, declined or reversing. The charge's result, the
// timeout and the dead hook all call it. The first call wins, and later calls change nothing.
func (s *shop) decide(ctx context.Context, id string, to state, reason string) error {
	moved, err := exec(ctx,
		`UPDATE orders SET state = $1, reason = $2 WHERE id = $3 AND state = $4`, to, reason, id, pending)
	if err != nil {
		return err
	}
	if !moved {
		return nil // another call has decided the order
	}

	// Cancel can be too late. The timeout is then delivered, and the guard above ignores it.
	if _, err := s.outbox.Cancel(ctx, topicTimeout, messageID(topicTimeout, id)); err != nil {
		return err
	}

	if to == confirmed {
		return nil
	}

	_, err = exec(ctx,
		`UPDATE stock SET available = available + 1 WHERE item = (SELECT item FROM orders WHERE id = $1)`, id)
	if err != nil {
		return err
	}

	if to == declined {
		return nil // there is no charge to reverse
	}

	// The charge may have succeeded or may still succeed. The reversal covers both cases.
	return s.outbox.Stage(ctx, topicReverse, encode(topicReverse, payload{Order: id}))
}

// finishReversal moves a reversing order to refunded or canceled.
func finishReversal(ctx context.Context, id string, to state) error {
	_, err := exec(ctx, `UPDATE orders SET state = $1 WHERE id = $2 AND state = $3`, to, id, reversing)
	return err
}

// status returns the committed state of an order, and the reason why it left the state pending.
func (s *shop) status(ctx context.Context, id string) (current state, reason string, err error) {
	err = s.db.QueryRowContext(ctx, `SELECT state, reason FROM orders WHERE id = $1`, id).Scan(&current, &reason)
	return current, reason, err
}

// erase removes a customer's card from the stored messages. It also cancels the customer's
// unfinished charge requests. Timeouts and reversals have no tenant, so they still end those orders.
func (s *shop) erase(ctx context.Context, customer string) error {
	erasure := inbox.Erasure{Tenant: customer}

	// The outbox is erased even if the inbox's erasure is incomplete.
	_, inboxErr := s.inbox.Erase(ctx, erasure)
	_, outboxErr := s.outbox.Erase(ctx, erasure)
	return errors.Join(inboxErr, outboxErr)
}

// exec runs a statement in the transaction of ctx, and reports whether it changed a row.
func exec(ctx context.Context, query string, args ...any) (bool, error) {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return false, err
	}

	result, err := tx.ExecContext(ctx, query, args...)
	if err != nil {
		return false, err
	}

	rows, err := result.RowsAffected()
	return rows > 0, err
}
