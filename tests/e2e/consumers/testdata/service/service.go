// Package service is the code of two programs that have the same handler name.
package service

import (
	"context"
	"database/sql"
	"log"
	"os"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	_ "modernc.org/sqlite" // registers the driver

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Main starts a router on the SQLite database in the program's argument, and stops it after the startup.
func Main() {
	db, err := sql.Open("sqlite", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	r, err := router.New(router.Config{Inbox: store, EnableInbox: router.On}, nil)
	if err != nil {
		log.Fatal(err)
	}

	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	r.AddConsumerHandler("on-order", "orders", broker, func(*message.Message) error { return nil })

	go func() {
		<-r.Running()
		_ = r.Close() // Run returns the error
	}()

	if err := r.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
