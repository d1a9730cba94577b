package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io/fs"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// chargers are the consumers of payments. They share one handler and one dead hook.
var chargers = []string{charging, chargingQueue}

// The kinds of payment.
const (
	ordinary     = "ordinary"
	declined     = "declined"
	recordedLate = "recorded late" // its completion fails once in each run of the handler
	unrecordable = "unrecordable"  // its completion always fails
)

var paymentKinds = []string{ordinary, declined, recordedLate, unrecordable}

var (
	errUnavailable    = errors.New("the provider is unavailable")
	errUnrecorded     = errors.New("the charge cannot be recorded")
	errDeclined       = middleware.Permanent(errors.New("the card was declined"))
	errAlreadyCharged = middleware.Permanent(errors.New("the order is already charged"))
)

// provider is a payment provider without idempotency keys: it rejects the second charge of an order. Its value is the
// directory of its ledger, which has one file per charge and which no fault affects.
type provider string

// providerOf returns the provider of the trial with the given history file.
func providerOf(history string) provider { return provider(history + ".charges") }

func (p provider) charge(o order) error {
	if rand.IntN(3) == 0 {
		return errUnavailable
	}
	if o.Payment == declined {
		return errDeclined
	}

	entry, err := os.OpenFile(filepath.Join(string(p), url.PathEscape(o.ID)), os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return errAlreadyCharged
	}
	if err != nil {
		return err
	}

	// A slow response lets faults occur between the charge and its completion.
	time.Sleep(20*time.Millisecond + rand.N(40*time.Millisecond))
	return entry.Close()
}

// charges returns the IDs of the charged orders.
func (p provider) charges() (ids []string, err error) {
	entries, err := os.ReadDir(string(p))
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		id, err := url.PathUnescape(entry.Name())
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// requestPayment sends a payment of a random kind to one of the chargers, in the transaction of ctx.
func (s *stack) requestPayment(ctx context.Context, tx *sql.Tx, id string) error {
	charger := chargers[rand.IntN(len(chargers))]
	o := order{ID: id, Payment: paymentKinds[rand.IntN(len(paymentKinds))]}
	if _, err := tx.ExecContext(ctx, s.engine.sql(`INSERT INTO payments (id, consumer, kind) VALUES ($1, $2, $3)`), id, charger, o.Payment); err != nil {
		return err
	}

	payload, err := json.Marshal(o)
	if err != nil {
		return err
	}

	msg := message.NewMessageWithContext(ctx, id, payload)
	if charger == charging {
		_, err := s.inbox.Accept(ctx, inboxstore.Envelope{Consumer: charging, Message: msg})
		return err
	}

	// The duplicate arrives while the payment is running, processed or dead. The outbox would skip it under the same UUID.
	duplicate := message.NewMessageWithContext(ctx, watermill.NewUUID(), payload)
	outboxstore.SetDetails(duplicate, outboxstore.Envelope{DueAt: time.Now().Add(rand.N(time.Second))})
	return s.outbox.Publisher().Publish(s.queues()[chargingQueue], msg, duplicate)
}

// addCharging adds the leased handlers of payments. See charging_checks.go for their guarantees.
func (s *stack) addCharging(r *router.Router, accepted inboxstore.SubscriberConfig, queue message.Subscriber) error {
	stored, err := inboxstore.NewSubscriber(s.inbox, accepted)
	if err != nil {
		return err
	}

	cfg := router.SubscriberConfig{Mode: router.Leased, Retry: persistentRetry, OnDead: s.refund}
	cfg.Retry.Tries = 3
	r.AddConsumerHandler(charging, charging, router.Configure(stored, cfg), s.charge)

	cfg.Lease = lease
	cfg.MessageID = func(msg *message.Message) string { return orderOf(msg).ID }
	r.AddConsumerHandler(chargingQueue, s.queues()[chargingQueue], router.Configure(queue, cfg), s.charge)
	return nil
}

// charge is the handler of the chargers. It returns nil whenever the provider has made the charge.
func (s *stack) charge(msg *message.Message) error {
	charger := message.HandlerNameFromCtx(msg.Context())
	o := orderOf(msg)
	if err := providerOf(s.History).charge(o); err != nil {
		return err
	}
	s.history.add(charged, charger, o.ID)

	tries := 0
	return middleware.OnComplete(msg.Context(), func(ctx context.Context) error {
		if err := s.effect(ctx, charger, msg); err != nil {
			return err
		}

		tries++
		if o.Payment == unrecordable || (o.Payment == recordedLate && tries == 1) {
			return errUnrecorded
		}
		return nil
	})
}

// refund is the dead hook of the chargers. It trusts the library, and does not ask the provider.
func (s *stack) refund(ctx context.Context, dead inbox.Dead) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}

	id := orderOf(message.NewMessage(dead.MessageID, dead.Payload)).ID
	_, err = tx.ExecContext(ctx, s.engine.sql(logPaymentEvent), id, refunded)
	return err
}
