//go:build extended

package cost_test

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var inboxOperations = []operation{
	{"inbox: deduplicate", func(ctx context.Context, f *fixture) {
		keyed := f.key()
		plain := inbox.Key{Consumer: subject.consumer, MessageID: f.id()}
		sameKey := keyed
		sameKey.MessageID = f.id()

		f.transaction(ctx, func(ctx context.Context) {
			for _, key := range []inbox.Key{keyed, plain} {
				equal(inbox.Fresh, must(f.in.TryBegin(ctx, key)))
				equal(inbox.Duplicate, must(f.in.TryBegin(ctx, key)))
			}

			equal(inbox.Duplicate, must(f.in.TryBegin(ctx, sameKey)))
			equal(inbox.Duplicate, must(inboxtest.Protocol(f.in).TryBeginBatch(ctx, []inbox.Key{sameKey, plain, f.key()}))[0])
			equal(inbox.Duplicate, must(inboxtest.Protocol(f.in).TryBeginBatch(ctx, []inbox.Key{plain, {Consumer: subject.consumer, MessageID: f.id()}}))[0])

			if _, end, err := inboxtest.Protocol(f.in).TryBeginShared(ctx, []inbox.Key{f.key(), f.key()}); !errors.Is(err, errors.ErrUnsupported) {
				check(err)
				check(end(ctx))
			}
		})

		equal(true, must(inboxtest.Protocol(f.in).Seen(ctx, keyed)))
		equal(false, must(f.in.Abandon(ctx, plain)))
	}},
	{"inbox: skip the duplicates of a compensated message", func(ctx context.Context, f *fixture) {
		key := f.key()
		hook := func(context.Context, inbox.Dead) error { return nil }
		details := delivery.Details{Broker: true, KeyConfirmed: true, Hook: hook}
		check(storeapi.InboxOf(f.in).Bury(ctx, dead(key), details))

		duplicate := message.NewMessageWithContext(ctx, key.MessageID, nil)
		delivery.New(duplicate, delivery.Pipeline{}).CheckHookRecords(key.Consumer)
		f.transaction(duplicate.Context(), func(ctx context.Context) {
			equal(inbox.Fresh, must(f.in.TryBegin(ctx, f.key())))
			equal(inbox.Duplicate, must(f.in.TryBegin(ctx, key)))
			equal(inbox.Duplicate, must(inboxtest.Protocol(f.in).TryBeginBatch(ctx, []inbox.Key{key, f.key()}))[0])
		})
		equal(key.MessageID, must(storeapi.InboxOf(f.in).FindCompensated(ctx, key)).Key.MessageID)

		e := f.accepted()
		e.Message.UUID = key.MessageID
		e.IdempotencyKey = key.IdempotencyKey
		e.Message.Payload = dead(key).Payload
		equal(inboxstore.AlreadyAccepted, must(f.in.AcceptOwn(ctx, e))[0].Outcome)
	}},
	{"inbox: renamed consumer", func(ctx context.Context, f *fixture) {
		key := f.key()
		key.Consumer = key.MessageID + "/" + subject.consumer
		equal(true, must(inboxtest.Protocol(f.in).LinkFormerName(ctx, key.Consumer, subject.consumer)))
		equal(false, must(inboxtest.Protocol(f.in).LinkFormerName(ctx, subject.consumer, "billing")))
		equal(false, must(inboxtest.Protocol(f.in).SeenFormerly(ctx, key, subject.consumer, nil)))
	}},
	{"inbox: lease", func(ctx context.Context, f *fixture) {
		key := f.key()
		f.exec("INSERT INTO inbox_messages (consumer, message_id, state, receipt, lease_until) VALUES (" +
			quote(key.Consumer) + ", " + quote(key.MessageID) + ", 'l', 'expired', " + f.time("-60") + ")")

		f.transaction(ctx, func(ctx context.Context) {
			take := func(want inbox.Outcome) delivery.Lease {
				outcome, lease, err := inboxtest.Protocol(f.in).TakeLease(ctx, key, time.Hour)
				check(err)
				equal(want, outcome)
				return lease
			}

			check(inboxtest.Protocol(f.in).ReleaseLease(ctx, key, take(inbox.Fresh)))
			lease := take(inbox.Fresh)
			take(inbox.InFlight)
			check(inboxtest.Protocol(f.in).RenewLease(ctx, key, lease, time.Hour))
			check(inboxtest.Protocol(f.in).CompleteLease(ctx, key, lease))
		})
	}},
	{"inbox: count failures", func(ctx context.Context, f *fixture) {
		failure := delivery.Failure{Consumer: subject.consumer, MessageID: f.id(), Topic: subject.topic, Error: "failed"}
		for range 2 {
			must(inboxtest.Protocol(f.in).Fail(ctx, failure))
		}

		must(storeapi.InboxOf(f.in).Fail(ctx, failure, delivery.Details{Grace: time.Hour}))
		f.transaction(ctx, func(ctx context.Context) {
			equal(2, must(storeapi.InboxOf(f.in).FailureCount(ctx, inbox.Key{Consumer: failure.Consumer, MessageID: failure.MessageID})))
		})

		for range 2 {
			check(inboxtest.Protocol(f.in).Uncount(ctx, failure.Consumer, failure.MessageID))
		}

		check(inboxtest.Protocol(f.in).Forget(ctx, failure.Consumer, failure.MessageID))
	}},
	{"inbox: store a success", func(ctx context.Context, f *fixture) {
		key := inbox.Key{Consumer: subject.consumer, MessageID: f.id(), IdempotencyKey: f.id()}
		check(storeapi.InboxOf(f.in).StoreSuccess(ctx, key))

		hooked := delivery.Details{Hook: func(context.Context, inbox.Dead) error { return nil }}
		err := storeapi.InboxOf(f.in).Bury(ctx, dead(key), hooked)
		equal(true, errors.Is(err, delivery.ErrHadSuccess))
	}},
	{"inbox: accept and handle", func(ctx context.Context, f *fixture) {
		a := f.accepted()
		b := f.accepted()
		c := f.accepted()
		f.transaction(ctx, func(ctx context.Context) {
			equal(inboxstore.Accepted, must(f.in.Accept(ctx, a))[0].Outcome)
			equal(inboxstore.AlreadyAccepted, must(f.in.Accept(ctx, a))[0].Outcome)
			equal(inboxstore.AlreadyAccepted, must(f.in.Accept(ctx, a, b, c))[0].Outcome)
		})

		f.deliver(ctx, 3, func(ctx context.Context, keys []inbox.Key) {
			f.transaction(ctx, func(ctx context.Context) {
				equal(inbox.Fresh, must(f.in.TryBegin(ctx, keys[0])))
				equal(inbox.Fresh, must(inboxtest.Protocol(f.in).TryBeginBatch(ctx, keys[1:]))[0])
			})
		})
	}},
	{"inbox: claim an ordering key", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		e.OrderingKey = f.id()
		must(f.in.AcceptOwn(ctx, e))
		leases := claim(ctx, f.queues, 1)
		equal(1, must(f.queues.Renew(ctx, leases, time.Hour)))
		equal(1, must(f.queues.Release(ctx, []outboxstore.Release{{Lease: leases[0]}})))
		equal(1, must(f.queues.Reject(ctx, []storage.Rejection{{Lease: claim(ctx, f.queues, 1)[0], Error: "failed", Delay: time.Hour, Allowed: 5}})))
	}},
	{"inbox: retry and replay an accepted message", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		seq := must(f.in.AcceptOwn(ctx, e))[0].Seq
		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) { f.postpone(ctx, keys[0], "") })
		equal(1, len(must(f.in.Attempts(ctx, e.Consumer, e.Message.UUID))))
		equal(1, must(f.in.RetryNow(ctx, seq)).Changed)
		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) { check(inboxtest.Protocol(f.in).Bury(ctx, dead(keys[0]))) })
		equal(e.Message.UUID, must(f.in.ReadDead(ctx, seq)).Envelope.Message.UUID)
		equal(1, must(f.in.EditDead(ctx, seq, inbox.Edit{Payload: []byte("[]"), By: "test"})).Changed)
		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) { check(inboxtest.Protocol(f.in).Bury(ctx, dead(keys[0]))) })
		equal(1, must(f.in.DiscardDead(ctx, f.seq(ctx, e.Message.UUID, inbox.StateDead))).Changed)
		equal("test", must(f.in.ReadEdited(ctx, f.seq(ctx, e.Message.UUID, inbox.StateEdited))).By)
	}},
	{"inbox: accept over a dead message", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		for range 2 {
			equal(inboxstore.Accepted, must(f.in.AcceptOwn(ctx, e))[0].Outcome)
			f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) { check(inboxtest.Protocol(f.in).Bury(ctx, dead(keys[0]))) })
		}
		seq := f.seq(ctx, e.Message.UUID, inbox.StateDead)

		e.IdempotencyKey = f.id()
		e.Message.Payload = []byte("another message")
		equal(inboxstore.Accepted, must(f.in.AcceptOwn(ctx, e))[0].Outcome)

		equal(1, must(f.in.DiscardDead(ctx, seq)).Changed)
		equal(true, must(f.in.Cancel(ctx, e.Consumer, e.Message.UUID)).InTime)
	}},
	{"inbox: bury and replay a message from an intake", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		opts := delivery.IntakeOptions{Target: e.Consumer, DeadHookMayHaveRun: true, IntakeRowIsProcessed: true, Intake: rowformat.Intake{Consumer: "intake", MessageID: f.id(), IdempotencyKey: f.id()}}
		seq := must(f.in.AcceptOwn(delivery.WithIntake(ctx, opts), e))[0].Seq
		equal(inboxstore.AlreadyAccepted, must(f.in.AcceptOwn(delivery.WithIntake(ctx, opts), e))[0].Outcome)

		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) {
			check(keys[0].Claim.(delivery.IntakeClaim).Return(ctx, func() error { return nil }))
			check(inboxtest.Protocol(f.in).Bury(ctx, dead(keys[0])))
		})

		equal(1, must(f.in.ReplayDead(ctx, seq)).Changed)
		equal(true, must(f.in.Cancel(ctx, e.Consumer, e.Message.UUID)).InTime)
	}},
	{"inbox: retain the inbox row of an intake", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		intake := rowformat.Intake{Consumer: "intake", MessageID: f.id()}
		opts := delivery.IntakeOptions{Target: e.Consumer, IntakeRowIsProcessed: true, Intake: intake}
		intakes := storeapi.InboxOf(f.in).Intakes()

		f.transaction(ctx, func(ctx context.Context) {
			before := must(intakes.CountWrites(ctx))
			must(f.in.Accept(delivery.WithIntake(ctx, opts), e))
			equal(true, must(intakes.CountWrites(ctx)).Writes > before.Writes)

			check(intakes.Retain(ctx, e.Consumer, e.Message.UUID, intake))
		})

		equal(true, must(f.in.Cancel(ctx, e.Consumer, e.Message.UUID)).InTime)
	}},
	{"inbox: retry and replay a broker's message", func(ctx context.Context, f *fixture) {
		key := f.key()
		f.postponeUnconfirmed(ctx, key, "")
		seq := f.seq(ctx, key.MessageID, inbox.StateWaiting)
		equal(key.MessageID, must(f.in.ReadWaiting(ctx, seq)).Envelope.Message.UUID)
		equal(1, must(f.in.GiveUp(ctx, seq)).Changed)
		equal(1, must(f.in.ReplayDead(ctx, seq)).Changed)
		f.deliver(ctx, 1, func(ctx context.Context, keys []inbox.Key) {
			f.transaction(ctx, func(ctx context.Context) { equal(inbox.Fresh, must(f.in.TryBegin(ctx, keys[0]))) })
		})
	}},
	{"inbox: bury", func(ctx context.Context, f *fixture) {
		check(inboxtest.Protocol(f.in).Bury(ctx, dead(f.key())))
		check(storeapi.InboxOf(f.in).Bury(ctx, dead(f.key()), unconfirmed))
	}},
	{"inbox: wait behind a retry", func(ctx context.Context, f *fixture) {
		first := f.key()
		second := f.key()
		orderingKey := f.id()
		f.postponeUnconfirmed(ctx, first, orderingKey)
		kept, _, err := storeapi.InboxOf(f.in).Behind(ctx, postponed(second, orderingKey), unconfirmed)
		check(err)

		equal(true, kept)
		check(inboxtest.Protocol(f.in).Retire(ctx, second))
		check(inboxtest.Protocol(f.in).Retire(ctx, first))
	}},
	{"inbox: check an ordering key", func(ctx context.Context, f *fixture) {
		kept, _, err := storeapi.InboxOf(f.in).Behind(ctx, postponed(f.key(), f.id()), delivery.Details{TopicKey: "topic"})
		check(err)
		equal(false, kept)
	}},
	{"inbox: summarize the stored messages", func(ctx context.Context, f *fixture) {
		query := must(f.work.Dialect().Load("inbox_ordering.sql"))["summarize_stored"]
		check(sqlrows.Each(must(backend.Of(f.work).Look(ctx, query, retryQueue(subject.consumer), subject.consumer)), func(scan sqlrows.Scan) error {
			return scan(new(int), new(string))
		}))
	}},
	{"inbox: check several messages", func(ctx context.Context, f *fixture) {
		// that key's backlog grows
		keys := []string{subject.topic + "-blocked-"}
		ids := []string{}
		for range page {
			keys = append(keys, f.id())
			ids = append(ids, f.id())
		}

		query := must(f.work.Dialect().Load("inbox_ordering.sql"))["find_stored_keys_and_ids"]
		rows := must(backend.Of(f.work).Look(ctx, query, retryQueue(subject.consumer), subject.consumer, string(must(json.Marshal(keys))), string(must(json.Marshal(ids)))))
		check(sqlrows.Each(rows, func(scan sqlrows.Scan) error {
			var key, id int
			check(scan(&key, &id))
			equal([2]int{1, 0}, [2]int{key, id})
			return nil
		}))
	}},
	{"inbox: check an ordered topic", func(ctx context.Context, f *fixture) {
		p := postponed(f.key(), "topic")
		p.Topic = idle.topic
		kept, _, err := storeapi.InboxOf(f.in).Behind(ctx, p, delivery.Details{TopicKey: "topic"})
		check(err)
		equal(false, kept)
	}},
	{"inbox: reschedule, cancel, find and erase", func(ctx context.Context, f *fixture) {
		e := f.accepted()
		must(f.in.AcceptOwn(ctx, e))

		f.transaction(ctx, func(ctx context.Context) {
			equal(true, must(f.in.Reschedule(ctx, e.Consumer, e.Message.UUID, time.Now().Add(time.Hour))).InTime)
			equal(true, must(f.in.Cancel(ctx, e.Consumer, e.Message.UUID)).InTime)
		})

		equal(1, len(must(f.in.Find(ctx, inbox.Lookup{IdempotencyKey: e.IdempotencyKey, Latest: page}))))
		key := f.key()
		f.postponeUnconfirmed(ctx, key, "")
		equal(1, must(f.in.Erase(ctx, inbox.Erasure{MessageID: key.MessageID, DryRun: true})).Messages)
		equal(1, must(f.in.Erase(ctx, inbox.Erasure{MessageID: key.MessageID})).Canceled)
	}},
	{"inbox: find and erase a reused ID", func(ctx context.Context, f *fixture) {
		id := f.id()
		from, _ := identity.ReusedRange(id)
		check(inboxtest.Protocol(f.in).Bury(ctx, dead(inbox.Key{Consumer: subject.consumer, MessageID: from + "0000000000000"})))
		equal(1, len(must(f.in.Find(ctx, inbox.Lookup{MessageID: id}))))
		equal(1, must(f.in.Erase(ctx, inbox.Erasure{MessageID: id})).Canceled)
	}},
	{"inbox: find a key without a limit", func(ctx context.Context, f *fixture) {
		equal(0, len(must(f.in.Find(ctx, inbox.Lookup{IdempotencyKey: f.id()}))))
	}},
	{"inbox: erase a tenant", func(ctx context.Context, f *fixture) {
		key := f.key()
		key.Tenant = f.id()
		f.postponeUnconfirmed(ctx, key, "")

		// The tenants of the fixture's other retries are unknown.
		result, err := f.in.Erase(ctx, inbox.Erasure{Tenant: key.Tenant})
		equal(result.Unattributed > 0, errors.Is(err, inbox.ErrErasureIncomplete))
		equal(result.Unattributed > 0, err != nil)
		equal(1, result.Canceled)
	}},
	{"inbox: erase a processed message", func(ctx context.Context, f *fixture) {
		key := f.key()
		f.transaction(ctx, func(ctx context.Context) { must(f.in.TryBegin(ctx, key)) })
		must(f.in.Erase(ctx, inbox.Erasure{MessageID: key.MessageID}))
		equal(true, must(f.in.Find(ctx, inbox.Lookup{MessageID: key.MessageID}))[0].Erased)
	}},
	{"inbox: read a page of inbox rows to erase", func(ctx context.Context, f *fixture) {
		for _, after := range []string{"", subject.topic + "-processed-"} {
			f.statement(ctx, "inbox_erase.sql scan_processed", subject.consumer, after, page)
		}
	}},
	{"inbox: forget a consumer", func(ctx context.Context, f *fixture) {
		o := owner{"projection", "views"} // sorts between the other consumers
		f.insert(kind{state: "done", due: past}, o, f.id(), "FROM numbers WHERE i = 1")
		f.transaction(ctx, func(ctx context.Context) {
			must(f.in.TryBegin(ctx, inbox.Key{Consumer: o.consumer, MessageID: f.id()}))
		})
		must(f.in.Pause(ctx, inbox.Pause{Name: o.consumer}))
		f.exec("UPDATE inbox_schema_pauses SET paused_at = " + f.time("-60"))
		equal(2, must(f.in.ForgetProcessed(ctx, o.consumer, nil)))
		must(f.in.Resume(ctx, o.consumer))
	}},
	{"inbox: read a chunk to forget", func(ctx context.Context, f *fixture) {
		for _, after := range []string{"", subject.topic + "-processed-"} {
			f.statement(ctx, "inbox_forget.sql list_rows_to_forget", subject.consumer, after, page, subject.consumer+rowformat.OriginalSuffix(1))
		}
	}},
	{"inbox: pause", func(ctx context.Context, f *fixture) {
		equal(true, must(f.in.Pause(ctx, inbox.Pause{Name: idle.consumer})))
		equal(true, must(f.in.Resume(ctx, idle.consumer)))
	}},
	{"inbox: pause with an end", func(ctx context.Context, f *fixture) {
		equal(true, must(f.in.Pause(ctx, inbox.Pause{Name: idle.consumer, Until: time.Now().Add(time.Hour)})))
		equal(1, len(must(f.in.Pauses(ctx))))
		equal(true, must(f.in.Resume(ctx, idle.consumer)))
	}},
}

func (f *fixture) key() inbox.Key {
	id := f.id()
	return inbox.Key{Consumer: subject.consumer, MessageID: id, IdempotencyKey: "key-" + id}
}

func (f *fixture) accepted() inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: subject.consumer, Envelope: f.envelope()}
}

// seq returns the sequence number of the message's row that is in the given state.
func (f *fixture) seq(ctx context.Context, id string, state inbox.State) (seq int64) {
	for _, found := range must(f.in.Find(ctx, inbox.Lookup{MessageID: id})) {
		if found.State == state {
			seq = found.Seq
		}
	}
	return seq
}

// deliver receives n messages from a subscriber, calls handle with the context of the first, and
// acks them.
func (f *fixture) deliver(ctx context.Context, n int, handle func(context.Context, []inbox.Key)) {
	subscriber := must(inboxstore.NewSubscriber(f.in, inboxstore.SubscriberConfig{Consumer: subject.consumer, Workers: n, Batch: page, Poll: time.Hour}))
	defer subscriber.Close()

	deliveries := must(subscriber.Subscribe(ctx, subject.topic))
	messages := make([]*message.Message, n)
	keys := make([]inbox.Key, n)
	for i := range n {
		messages[i] = <-deliveries
		equal(true, messages[i] != nil)
		defer messages[i].Ack()
		keys[i], _ = delivery.KeyFrom(messages[i].Context(), subject.consumer, messages[i].UUID)
	}

	handle(messages[0].Context(), keys)
}

func (f *fixture) postpone(ctx context.Context, key inbox.Key, orderingKey string) {
	_, _, err := inboxtest.Protocol(f.in).Postpone(ctx, postponed(key, orderingKey), func(int) time.Duration { return time.Hour })
	check(err)
}

func postponed(key inbox.Key, orderingKey string) delivery.Postponed {
	return delivery.Postponed{Key: key, UUID: key.MessageID, Topic: subject.topic, Payload: []byte("{}"), OrderingKey: orderingKey, Error: "failed"}
}

func dead(key inbox.Key) inbox.Dead {
	return inbox.Dead{Consumer: key.Consumer, MessageID: key.MessageID, IdempotencyKey: key.IdempotencyKey, Topic: subject.topic, Payload: []byte("{}"), Error: "failed", Attempts: 1}
}

// unconfirmed describes a broker's message whose idempotency key the inbox stage has not confirmed.
var unconfirmed = delivery.Details{Broker: true}

func (f *fixture) postponeUnconfirmed(ctx context.Context, key inbox.Key, orderingKey string) {
	_, _, err := storeapi.InboxOf(f.in).Postpone(ctx, postponed(key, orderingKey), func(int) time.Duration { return time.Hour }, unconfirmed)
	check(err)
}
