package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
)

// pgxShop implements shop with pgx. s.pgx replaces the pool, so a query with a message's context runs
// in that message's transaction.
type pgxShop struct{ *service }

func openPgx(s *service) (shop, error) { return pgxShop{s}, nil }

func (s pgxShop) charge(msg *message.Message) error {
	_, err := s.pgx.Exec(msg.Context(), `INSERT INTO charges (order_id) VALUES ($1)`, string(msg.Payload))
	return err
}

func (s pgxShop) place(ctx context.Context, order string) error {
	return pgx.BeginFunc(ctx, s.pgx, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `INSERT INTO orders (id) VALUES ($1)`, order); err != nil {
			return err
		}

		// Join lets the outbox write in pgx's transaction.
		err := s.work.Join(ctx, tx, func(ctx context.Context) error {
			return s.send(ctx, order)
		})
		if err != nil {
			return err
		}

		return reserve(order)
	})
}
