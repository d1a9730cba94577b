//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var guardScenarios = []scenario{
	{
		name:    "A29 ignored publish without the context",
		needs:   transaction,
		handler: []action{ignoring(publishWithoutContext)},
		then:    all((*cell).seeStates, (*cell).retry),
		want:    once(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
	{
		name:    "A29 leased handler ignores a publish without the context",
		needs:   noTransaction,
		handler: []action{ignoring(publishWithoutContext)},
		want:    outcome{runs: "a", effects: "a", states: "a dead"}, // a retry would repeat the effect
	},
	{
		name:    "A29 B14 replaced error of a publish without the context",
		handler: []action{decliningAfter(publishWithoutContext)},
		then:    all((*cell).seeStates, (*cell).replay),
		want:    once(outcome{runs: "a a", seen: "a dead"}),
	},
	{
		name:    "A29 ignored Do without the context",
		needs:   transaction,
		handler: []action{ignoring(writeWithoutContext)},
		then:    all((*cell).seeStates, (*cell).retry),
		want:    once(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
	{
		name:    "A29 B14 replaced error of a Do without the context",
		needs:   transaction,
		handler: []action{decliningAfter(writeWithoutContext)},
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:    "A29 B14 panic after a TxOr without the context",
		needs:   transaction,
		handler: []action{mustGetTxWithoutContext, mustGetTxWithoutContext, mustGetTxWithoutContext},
		then:    all((*cell).retry, (*cell).retry),
		want:    outcome{runs: "a a a", states: "a dead"},
	},
	{
		name:    "A29 B14 replaced error of the inbox's publisher without the context",
		needs:   transaction,
		handler: []action{decliningAfter(acceptWithoutContext)},
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:    "A29 B14 declined after a Do on another database",
		handler: []action{useAnotherDatabaseAndDecline},
		want:    refunded(outcome{runs: "a"}),
	},
}

// ignoring returns an action that drops the error of act.
func ignoring(act action) action {
	return func(c *call) error {
		_ = act(c)
		return nil
	}
}

// decliningAfter returns an action that replaces the error of act with a permanent one.
func decliningAfter(act action) action {
	return func(c *call) error {
		if act(c) != nil {
			return middleware.Permanent(errors.New("storage error"))
		}
		return nil
	}
}

func publishWithoutContext(c *call) error {
	return c.outbox.Publisher().Publish(published, message.NewMessage(watermill.NewUUID(), []byte("lost")))
}

func writeWithoutContext(c *call) error {
	return c.inbox.UnitOfWork().Do(context.Background(), func(ctx context.Context) error {
		return c.write(ctx, "effect", "lost")
	})
}

func mustGetTxWithoutContext(c *call) error {
	type executor interface {
		ExecContext(context.Context, string, ...any) (sql.Result, error)
	}

	var noPool executor
	if _, err := uow.TxOr(context.Background(), c.inbox.UnitOfWork(), noPool); err != nil {
		panic("storage error")
	}
	return nil
}

func acceptWithoutContext(c *call) error {
	publisher, err := inboxstore.NewPublisher(c.inbox, inboxstore.PublisherConfig{Own: true})
	if err != nil {
		panic(err)
	}
	return publisher.Publish("audit", message.NewMessage(watermill.NewUUID(), nil))
}

func useAnotherDatabaseAndDecline(c *call) error {
	if err := testdb.New(c.t).Work.Do(context.Background(), func(context.Context) error { return nil }); err != nil {
		return err
	}
	return decline(c)
}
