package throttle

import (
	"errors"
	"log"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// This file has the code of docs/throttling.md#pause-after-a-429.

const (
	createCooldowns = `CREATE TABLE cooldowns (name VARCHAR(255) PRIMARY KEY, until_ms BIGINT NOT NULL);`
	insertCooldown  = `INSERT INTO cooldowns VALUES ('provider', 0);`
)

// withCooldown stops a leased handler on all replicas for the delay of its RetryAfter error, up to an hour.
func withCooldown(db *sqlx.DB, name string, handle message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	read := db.Rebind(`SELECT until_ms FROM cooldowns WHERE name = ?`)
	extend := db.Rebind(`UPDATE cooldowns SET until_ms = ? WHERE name = ? AND until_ms < ?`)
	return func(msg *message.Message) error {
		ctx := msg.Context()
		var until int64

		err := db.GetContext(ctx, &until, read, name)
		if err == nil && time.Now().UnixMilli() >= until {
			handlerErr := handle(msg)
			wait := min(middleware.RetryAfter(handlerErr), time.Hour)
			if wait <= 0 {
				return handlerErr
			}

			log.Printf("cooldown %s: no calls for %v", name, wait)
			until = time.Now().Add(wait).UnixMilli()
			_, err = db.ExecContext(ctx, extend, until, name, until) // the latest end time wins
		}
		if err != nil {
			log.Printf("cooldown %s: %v", name, err)
		}

		if !msg.Nack() { // unlike an error, a nack retries the message without using an attempt
			return errors.New("cooldown: the message is already acked; remove InstantAck and calls of Ack")
		}

		return nil
	}
}

// cfg must have all of the subscriber's settings, such as IdempotencyKey, because Configure replaces earlier settings.
func addCharge(r *router.Router, db *sqlx.DB, subscriber message.Subscriber, cfg router.SubscriberConfig, charge message.NoPublishHandlerFunc) {
	cfg.Mode = router.Leased
	r.AddConsumerHandler("charge", "charge", router.Configure(subscriber, cfg), withCooldown(db, "provider", charge))
}
