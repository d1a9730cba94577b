package inboxtest

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// RecordSwitch stores the marker with which an earlier release has recorded that Config.Service gave consumer its name.
// It does nothing if the marker exists. Only inbox rows of the former name that are older than the marker count.
func RecordSwitch(ctx context.Context, work *uow.UnitOfWork, consumer string) error {
	const insert = `INSERT INTO inbox_messages (state, consumer, message_id) VALUES ('a', '%s', '%s')`

	marker := inbox.Key{Consumer: consumer, MessageID: rowformat.RenameMarker}
	exists, err := Protocol(inboxstore.New(work)).Seen(ctx, marker)
	if err != nil || exists {
		return err
	}

	return work.Do(ctx, func(ctx context.Context) error {
		conn, err := work.Conn(ctx)
		if err != nil {
			return err
		}

		_, err = conn.Exec(ctx, fmt.Sprintf(work.Dialect().Rewrite(insert), consumer, rowformat.RenameMarker))
		return err
	})
}

// Switch is like [RecordSwitch], and then tells store about the former name, as a router does. It reports whether rows
// may remain under that name.
func Switch(ctx context.Context, store interface{ UnitOfWork() *uow.UnitOfWork }, consumer, former string) (rowsMayRemain bool, err error) {
	if err := RecordSwitch(ctx, store.UnitOfWork(), consumer); err != nil {
		return false, err
	}
	return Protocol(store).LinkFormerName(ctx, consumer, former)
}
