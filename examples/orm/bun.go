package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/sqlitedialect"
)

// bunShop implements shop with bun. bun runs on the ambient database, so a query with a message's
// context runs in that message's transaction.
type bunShop struct {
	*service
	bun *bun.DB
}

func openBun(s *service) (shop, error) {
	return bunShop{service: s, bun: bun.NewDB(s.ambient, sqlitedialect.New())}, nil
}

func (s bunShop) charge(msg *message.Message) error {
	charge := &Charge{OrderID: string(msg.Payload)}
	_, err := s.bun.NewInsert().Model(charge).Exec(msg.Context())
	return err
}

func (s bunShop) place(ctx context.Context, order string) error {
	return s.bun.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
		if _, err := tx.NewInsert().Model(&Order{ID: order}).Exec(ctx); err != nil {
			return err
		}

		// Join lets the outbox write in bun's transaction. tx.Tx is the *sql.Tx.
		err := s.work.Join(ctx, tx.Tx, func(ctx context.Context) error {
			return s.send(ctx, order)
		})
		if err != nil {
			return err
		}

		return reserve(order)
	})
}
