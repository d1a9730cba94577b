package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/examples/orm/queries"
)

// sqlcShop implements shop with the code that sqlc generates for database/sql. On s.ambient, a query
// with a message's context runs in that message's transaction.
type sqlcShop struct{ *service }

func openSQLC(s *service) (shop, error) { return sqlcShop{s}, nil }

func (s sqlcShop) charge(msg *message.Message) error {
	return queries.New(s.ambient).InsertCharge(msg.Context(), string(msg.Payload))
}

func (s sqlcShop) place(ctx context.Context, order string) error {
	tx, err := s.ambient.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	if err := queries.New(tx).InsertOrder(ctx, order); err != nil {
		return err
	}

	// Join lets the outbox write in the transaction that began above.
	err = s.work.Join(ctx, tx, func(ctx context.Context) error {
		return s.send(ctx, order)
	})
	if err != nil {
		return err
	}

	if err := reserve(order); err != nil {
		return err
	}

	return tx.Commit()
}
