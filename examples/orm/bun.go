package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/sqlitedialect"
)

type bunShop struct {
	*service
	bun *bun.DB
}

func openBun(s *service) (shop, error) {
	return bunShop{s, bun.NewDB(s.ambient, sqlitedialect.New())}, nil
}

func (s bunShop) charge(msg *message.Message) error {
	_, err := s.bun.NewInsert().Model(&Charge{OrderID: string(msg.Payload)}).Exec(msg.Context())
	return err
}

func (s bunShop) place(ctx context.Context, order string) error {
	return s.bun.RunInTx(ctx, nil, func(ctx context.Context, tx bun.Tx) error {
		if _, err := tx.NewInsert().Model(&Order{ID: order}).Exec(ctx); err != nil {
			return err
		}
		err := s.work.Join(ctx, tx.Tx, func(ctx context.Context) error { return s.send(ctx, order) }) // tx.Tx is the *sql.Tx
		if err != nil {
			return err
		}
		return reserve(order)
	})
}
