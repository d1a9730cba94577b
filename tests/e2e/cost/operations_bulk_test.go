//go:build extended

package cost_test

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// bulkOperations change a page of messages. They leave no due message behind.
var bulkOperations = []operation{
	{"inbox: move a dead row to its reused ID", func(ctx context.Context, f *fixture) {
		key := f.key()
		for _, payload := range []string{"first", "second"} {
			dead := inbox.Dead{Consumer: key.Consumer, MessageID: key.MessageID, Payload: []byte(payload), Error: key.MessageID}
			equal(nil, inboxtest.Protocol(f.in).Bury(ctx, dead))
		}

		f.statement(ctx, "inbox_record.sql delete_stored_row", -1)
	}},
	{"inbox: give up and replay a page", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		ids := []string{e.Message.UUID}
		must(f.in.AcceptOwn(ctx, e))
		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) { f.postpone(ctx, keys[0], "") })

		for _, orderingKey := range []string{"", f.id()} {
			key := f.key()
			f.postpone(ctx, key, orderingKey) // this call confirms the idempotency key
			ids = append(ids, key.MessageID)
		}

		seqs := func(state inbox.State) (seqs []int64) {
			for _, id := range ids {
				seqs = append(seqs, f.seq(ctx, id, state))
			}
			return seqs
		}

		equal(len(ids), must(f.in.GiveUp(ctx, seqs(inbox.StateWaiting)...)).Changed)
		equal(len(ids), must(f.in.ReplayDead(ctx, seqs(inbox.StateDead)...)).Changed)

		for _, id := range ids {
			equal(true, must(f.in.Cancel(ctx, subject.consumer, id)).InTime)
		}
	}},
	{"inbox: give up expired leases", func(ctx context.Context, f *fixture) {
		var seqs []int64
		for range 3 {
			seq := must(f.in.AcceptOwn(ctx, f.accepted()))[0].Seq
			f.exec(fmt.Sprintf("UPDATE inbox_stored SET state = 'leased', lease_token = 'r', lease_owner = 'crashed', lease_until = %s WHERE seq = %d",
				f.time("-60"), seq))
			seqs = append(seqs, seq)
		}

		equal(1, must(f.in.GiveUp(ctx, seqs[0])).Changed)
		equal(2, must(f.in.GiveUp(ctx, seqs[1:]...)).Changed)
		equal(len(seqs), must(f.in.DiscardDead(ctx, seqs...)).Changed)
	}},
}
