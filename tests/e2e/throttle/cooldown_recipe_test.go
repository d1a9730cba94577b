package throttle

import (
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

// cooldown stops a handler on all replicas for the delay of its RetryAfter error, up to an hour.
func cooldown(db *sqlx.DB, name string) message.HandlerMiddleware {
	read := db.Rebind(`SELECT until_ms FROM cooldowns WHERE name = ?`)
	extend := db.Rebind(`UPDATE cooldowns SET until_ms = ? WHERE name = ? AND until_ms < ?`)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			var until int64
			err := db.GetContext(ctx, &until, read, name)
			if err == nil && time.Now().UnixMilli() >= until {
				produced, handlerErr := next(msg)
				wait := min(middleware.RetryAfter(handlerErr), time.Hour)
				if wait <= 0 {
					return produced, handlerErr
				}
				until = time.Now().Add(wait).UnixMilli()
				_, err = db.ExecContext(ctx, extend, until, name, until) // the latest end time wins
			}
			if err != nil {
				log.Printf("cooldown %s: %v", name, err)
			}
			msg.Nack() // retries the message; an error would use an attempt
			return nil, nil
		}
	}
}

func addWithCooldown(r *router.Router, db *sqlx.DB, subscriber message.Subscriber, handle message.NoPublishHandlerFunc) {
	r.AddConsumerHandler("charge", "charge", subscriber, handle).AddMiddleware(cooldown(db, "provider"))
}
