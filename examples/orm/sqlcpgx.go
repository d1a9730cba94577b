package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"

	"github.com/watermill-inbox/watermill-inbox/examples/orm/pgxqueries"
)

// sqlcPgxShop implements shop with the code that sqlc generates for pgx. On s.pgx, a query with a
// message's context runs in that message's transaction.
type sqlcPgxShop struct{ *service }

func openSQLCWithPgx(s *service) (shop, error) { return sqlcPgxShop{s}, nil }

func (s sqlcPgxShop) charge(msg *message.Message) error {
	return pgxqueries.New(s.pgx).InsertCharge(msg.Context(), string(msg.Payload))
}

func (s sqlcPgxShop) place(ctx context.Context, order string) error {
	return pgx.BeginFunc(ctx, s.pgx, func(tx pgx.Tx) error {
		if err := pgxqueries.New(tx).InsertOrder(ctx, order); err != nil {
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
