package main

import (
	"context"
	"database/sql"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/libtnb/sqlite"
	"gorm.io/gorm"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

type gormShop struct {
	*service
	gorm *gorm.DB
}

func openGORM(s *service) (shop, error) {
	db, err := gorm.Open(sqlite.New(sqlite.Config{Conn: s.db}), &gorm.Config{})
	return gormShop{s, db}, err
}

func (s gormShop) charge(msg *message.Message) error {
	tx, err := inTransaction(msg.Context(), s.gorm)
	if err != nil {
		return err
	}
	return tx.Create(&Charge{OrderID: string(msg.Payload)}).Error
}

// inTransaction returns a GORM session that uses the transaction carried by ctx. GORM itself uses a
// context only for cancellation.
func inTransaction(ctx context.Context, db *gorm.DB) (*gorm.DB, error) {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return nil, err
	}
	db = db.Session(&gorm.Session{NewDB: true, Context: ctx})
	db.Statement.ConnPool = tx
	return db, nil
}

func (s gormShop) place(ctx context.Context, order string) error {
	return s.gorm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&Order{ID: order}).Error; err != nil {
			return err
		}
		err := s.work.Join(ctx, tx.Statement.ConnPool, func(ctx context.Context) error { return s.send(ctx, order) })
		if err != nil {
			return err
		}
		return reserve(order)
	})
}
