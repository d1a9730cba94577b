package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/libtnb/sqlite"
	"gorm.io/gorm"
)

// gormShop implements shop with GORM. GORM runs on the ambient database, so a query with a message's
// context runs in that message's transaction.
type gormShop struct {
	*service
	gorm *gorm.DB
}

func openGORM(s *service) (shop, error) {
	db, err := gorm.Open(sqlite.New(sqlite.Config{Conn: s.ambient}), &gorm.Config{})
	return gormShop{service: s, gorm: db}, err
}

func (s gormShop) charge(msg *message.Message) error {
	charge := &Charge{OrderID: string(msg.Payload)}
	return s.gorm.WithContext(msg.Context()).Create(charge).Error
}

func (s gormShop) place(ctx context.Context, order string) error {
	return s.gorm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tx.Create(&Order{ID: order}).Error; err != nil {
			return err
		}

		// Join lets the outbox write in GORM's transaction.
		err := s.work.Join(ctx, tx.Statement.ConnPool, func(ctx context.Context) error {
			return s.send(ctx, order)
		})
		if err != nil {
			return err
		}

		return reserve(order)
	})
}
