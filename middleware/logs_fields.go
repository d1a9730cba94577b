package middleware

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// keyFields returns the log fields that identify a message.
func keyFields(key inbox.Key) watermill.LogFields {
	return watermill.LogFields{"message_uuid": key.MessageID, "consumer": key.Consumer}
}

// withDeadlockRemedy replaces the remedy of line if err is a deadlock.
func withDeadlockRemedy(line logline.Info, err error) logline.Info {
	const (
		postgresDeadlock = "40P01"
		mySQLDeadlock    = 1213
	)

	code := introspect.CodeOf(err)
	if code.SQLState == postgresDeadlock || code.MySQL == mySQLDeadlock {
		line.Remedy = "If this deadlock repeats, make all handlers lock rows in a fixed order, for example by ID. A handler holds its row locks until its transaction ends."
	}
	return line
}
