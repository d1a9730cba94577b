package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/libtnb/sqlite"
	"gorm.io/gorm"
)

type gormShop struct {
	*service
	gorm *gorm.DB
}

func openGORM(s *service) (shop, error) {
	db, err := gorm.Open(sqlite.New(sqlite.Config{Conn: s.ambient}), &gorm.Config{})
	return gormShop{s, db}, err
}

func (s gormShop) charge(msg *message.Message) error {
	return s.gorm.WithContext(msg.Context()).Create(&Charge{OrderID: string(msg.Payload)}).Error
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
