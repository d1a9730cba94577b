package cancel_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var canceledInTime = inbox.ChangeResult{InTime: true, State: inbox.StateCanceled}

func cancel(t *testing.T, in *inboxfixture.Inbox, id string) inbox.ChangeResult {
	t.Helper()

	result, err := in.Store.Cancel(t.Context(), inboxfixture.Consumer, id)
	require.NoError(t, err)
	return result
}

func exec(t *testing.T, in *inboxfixture.Inbox, statement string, args ...any) {
	t.Helper()

	_, err := in.DB.ExecContext(t.Context(), statement, args...)
	require.NoError(t, err)
}

func count(t *testing.T, in *inboxfixture.Inbox, rows string) (n int) {
	t.Helper()

	require.NoError(t, in.DB.QueryRowContext(t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// Owners of a subscriber's lease, before and after its delivery has started.
const (
	claimed = "host" + rowformat.ClaimedSuffix
	started = "host"
)

// lease leases the stored rows of a message, as a subscriber does.
func lease(t *testing.T, in *inboxfixture.Inbox, id, owner string) {
	t.Helper()

	exec(t, in, `UPDATE inbox_stored SET state = 'leased', attempt = attempt + 1, lease_token = 'token', lease_owner = ?, lease_until = ?
		WHERE message_id = ?`, owner, time.Now().Add(time.Hour).UnixMicro(), id)
}

// takeLease leases m for a broker's delivery to a handler in leased mode.
func takeLease(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
	t.Helper()

	require.NoError(t, in.DB.Work.Do(t.Context(), func(ctx context.Context) (err error) {
		_, _, err = in.Protocol.TakeLease(ctx, m.Key(), time.Hour)
		return err
	}))
}

// storeWithLockTimeouts returns a store on the inbox's database that takes a trigger's error "locked" for a lock timeout.
// SQLite has no row locks.
func storeWithLockTimeouts(in *inboxfixture.Inbox) *inboxstore.Store {
	withTimeouts := dialect.SQLite
	withTimeouts.Classify = func(err error) dialect.Class {
		if strings.Contains(err.Error(), "failed: locked") {
			return dialect.LockTimeout
		}
		return dialect.SQLite.Classify(err)
	}
	return inboxstore.New(uow.New(uow.SQL(in.DB.DB), withTimeouts))
}

// postponeWithOrigin stores m as a retry with the given header.
func postponeWithOrigin(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message, origin rowformat.Origin) {
	t.Helper()

	backoff := func(int) time.Duration { return time.Hour }
	_, _, err := in.Protocol.Inbox.Postpone(t.Context(), m.Postponed(), backoff, delivery.Details{Origin: origin})
	require.NoError(t, err)
}

func TestF3_MessageCanBeCanceledUntilItStarts(t *testing.T) {
	in := inboxfixture.New(t)

	for id, prepare := range map[string]func(inboxfixture.Message){
		"pending":  func(m inboxfixture.Message) { in.Accept(m) },
		"retrying": func(m inboxfixture.Message) { in.Postpone(m, time.Hour) },
		"claimed": func(m inboxfixture.Message) {
			in.Accept(m)
			lease(t, in, m.ID, claimed)
		},
		"a claimed retry": func(m inboxfixture.Message) {
			in.Postpone(m, time.Hour)
			lease(t, in, m.ID, claimed)
		},
		"accepted beside its retry": func(m inboxfixture.Message) {
			in.Postpone(m, time.Hour)
			in.Accept(m)
		},
		"retrying after its death": func(m inboxfixture.Message) {
			in.Bury(m)
			in.Postpone(m, time.Hour)
		},
		"a retry without a digest": func(m inboxfixture.Message) {
			in.Postpone(m, time.Hour)
			exec(t, in, `UPDATE inbox_stored SET digest = NULL WHERE message_id = ?`, m.ID)
		},
	} {
		t.Run(id, func(t *testing.T) {
			m := inboxfixture.Message{ID: id, Payload: "payment", IdempotencyKey: "key of " + id}
			prepare(m)

			require.Equal(t, canceledInTime, cancel(t, in, id))

			assert.Equal(t, []inbox.State{inbox.StateCanceled}, in.States(id))
			assert.Zero(t, count(t, in, "inbox_stored WHERE state <> 'canceled'"), "no row is left to deliver")
			assert.Zero(t, count(t, in, "inbox_failures"))
			assert.Zero(t, count(t, in, "inbox_messages WHERE digest IS NULL"), "a different message with the ID is not skipped")
			assert.Equal(t, inbox.Duplicate, in.Process(m))
			assert.Equal(t, inbox.Duplicate, in.Process(inboxfixture.Message{ID: "resend", IdempotencyKey: m.IdempotencyKey}))
			assert.Equal(t, canceledInTime, cancel(t, in, id), "a repetition")
		})
	}
}

func TestF3_LateCallChangesNothing(t *testing.T) {
	in := inboxfixture.New(t)
	in.Process(inboxfixture.Message{ID: "processed"})
	in.Bury(inboxfixture.Message{ID: "dead"})
	in.Accept(inboxfixture.Message{ID: "started"})
	lease(t, in, "started", started)

	leased := inboxfixture.Message{ID: "leased by a redelivery"}
	in.Postpone(leased, time.Hour)
	takeLease(t, in, leased)

	retried := inboxfixture.Message{ID: "accepted beside its started retry"}
	in.Postpone(retried, time.Hour)
	lease(t, in, retried.ID, started)
	in.Accept(retried)

	for id, state := range map[string]inbox.State{
		"unknown":   "",
		"processed": inbox.StateHandled,
		"dead":      inbox.StateDead,
		"started":   inbox.StateRunning,
		leased.ID:   inbox.StateRunning,
		retried.ID:  inbox.StateRunning,
	} {
		t.Run(id, func(t *testing.T) {
			before := in.States(id)

			require.Equal(t, inbox.ChangeResult{State: state}, cancel(t, in, id))
			require.Equal(t, inbox.ChangeResult{State: state}, reschedule(t, in, id, time.Now()))

			require.Equal(t, before, in.States(id))
		})
	}
}

func TestF3_CancelIsTooLateOnceASuccessIsStored(t *testing.T) {
	in := inboxfixture.New(t)
	storeSuccess := func(m inboxfixture.Message) { require.NoError(t, in.Protocol.StoreSuccess(t.Context(), m.Key())) }

	for id, prepare := range map[string]func(inboxfixture.Message){
		"of the message": storeSuccess,
		"of its idempotency key": func(m inboxfixture.Message) {
			storeSuccess(inboxfixture.Message{ID: "duplicate", IdempotencyKey: m.IdempotencyKey})
		},
		"by an earlier release": func(m inboxfixture.Message) {
			exec(t, in, `UPDATE inbox_failures SET had_success = 1 WHERE message_id = ?`, m.ID)
		},
	} {
		t.Run(id, func(t *testing.T) {
			m := inboxfixture.Message{ID: id, IdempotencyKey: "key of " + id}
			in.Postpone(m, time.Hour)
			prepare(m)

			require.Equal(t, inbox.ChangeResult{State: inbox.StateWaiting, Succeeded: true}, cancel(t, in, id))
			require.Equal(t, []inbox.State{inbox.StateWaiting}, in.States(id))
		})
	}
}

func TestF3_CancelCoversADuplicateWithTheSameKey(t *testing.T) {
	duplicate := inboxfixture.Message{ID: "duplicate", IdempotencyKey: "key"}

	for name, test := range map[string]struct {
		prepare func(*testing.T, *inboxfixture.Inbox)
		want    inbox.ChangeResult
	}{
		"pending": {
			prepare: func(_ *testing.T, in *inboxfixture.Inbox) { in.Accept(duplicate) },
			want:    canceledInTime,
		},
		"processed": {
			prepare: func(_ *testing.T, in *inboxfixture.Inbox) { in.Process(duplicate) },
			want:    inbox.ChangeResult{State: inbox.StateHandled},
		},
		"started": {
			prepare: func(t *testing.T, in *inboxfixture.Inbox) {
				in.Accept(duplicate)
				lease(t, in, duplicate.ID, started)
			},
			want: inbox.ChangeResult{State: inbox.StateRunning},
		},
		"leased": {
			prepare: func(t *testing.T, in *inboxfixture.Inbox) { takeLease(t, in, duplicate) },
			want:    inbox.ChangeResult{State: inbox.StateRunning},
		},
		"succeeded": {
			prepare: func(t *testing.T, in *inboxfixture.Inbox) {
				in.Accept(duplicate)
				inboxtest.Outcome{Succeeded: true}.Record(t, in.DB.DB, inboxfixture.Consumer, duplicate.ID)
			},
			want: inbox.ChangeResult{State: inbox.StateWaiting, Succeeded: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			in.Postpone(inboxfixture.Message{ID: "m", IdempotencyKey: "key"}, time.Hour)
			test.prepare(t, in)

			require.Equal(t, test.want, cancel(t, in, "m"))

			if test.want.InTime {
				require.Equal(t, []inbox.State{inbox.StateCanceled}, in.States(duplicate.ID))
				require.Equal(t, 1, count(t, in, "inbox_messages WHERE message_id = 'm'"), "the ID needs its own inbox row")
			} else {
				require.Equal(t, []inbox.State{inbox.StateWaiting}, in.States("m"))
				require.Equal(t, 1, count(t, in, "inbox_failures"))
			}
		})
	}
}

func TestF3_CancelCoversTheOtherIDsOfAMessage(t *testing.T) {
	m := inboxfixture.Message{ID: "m", Payload: "payment"}

	t.Run("its inner ID is reserved", func(t *testing.T) {
		in := inboxfixture.New(t)
		postponeWithOrigin(t, in, m, rowformat.Origin{Broker: true, InnerID: "inner"})

		require.Equal(t, canceledInTime, cancel(t, in, "m"))
		require.Equal(t, []inbox.State{inbox.StateHandled}, in.States("inner"))
	})

	t.Run("a different message with its inner ID is not canceled", func(t *testing.T) {
		in := inboxfixture.New(t)
		postponeWithOrigin(t, in, m, rowformat.Origin{Broker: true, InnerID: "inner"})
		in.Accept(inboxfixture.Message{ID: "inner", Payload: "different"})

		require.Equal(t, canceledInTime, cancel(t, in, "m"))
		require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("inner"))
	})

	t.Run("it is too late once its inner ID is processed", func(t *testing.T) {
		in := inboxfixture.New(t)
		postponeWithOrigin(t, in, m, rowformat.Origin{Broker: true, InnerID: "inner"})
		exec(t, in, `INSERT INTO inbox_messages (consumer, message_id) VALUES ('billing', 'inner')`)

		require.Equal(t, inbox.ChangeResult{State: inbox.StateHandled}, cancel(t, in, "m"))
	})

	t.Run("a processed part does not protect the other parts", func(t *testing.T) {
		in := inboxfixture.New(t)
		postponeWithOrigin(t, in, m, rowformat.Origin{Broker: true, Parts: "id=first&id=second"})
		in.Process(inboxfixture.Message{ID: "first"})

		require.Equal(t, canceledInTime, cancel(t, in, "m"))
		require.Equal(t, inbox.Duplicate, in.Process(inboxfixture.Message{ID: "second"}))
	})
}

func TestF3_CancelKeepsTheDeadLetterOfADifferentMessage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "m", Payload: "second"}, time.Hour)

	// Only an earlier release has stored a different dead message under the ID of a retry.
	in.Bury(inboxfixture.Message{ID: "dead", Payload: "first"})
	exec(t, in, `UPDATE inbox_stored SET message_id = 'm'`)

	require.Equal(t, canceledInTime, cancel(t, in, "m"))

	found := in.Find("m")
	require.Equal(t, []inbox.State{inbox.StateCanceled, inbox.StateDead}, in.States("m"))
	require.True(t, rowformat.IsReused(found[1].MessageID))
}

func TestF3_RetryFromBeforeARenameIsNotChanged(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "retry"}, time.Hour)
	in.Accept(inboxfixture.Message{ID: "accepted"})
	require.NoError(t, inboxtest.RecordSwitch(t.Context(), in.DB.Work, "shop/"+inboxfixture.Consumer))

	require.Equal(t, inbox.ChangeResult{State: inbox.StateWaiting}, cancel(t, in, "retry"))
	require.Equal(t, canceledInTime, cancel(t, in, "accepted"))
}

func TestF3_CancelRollsBackWithItsTransaction(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "m"})
	errRollback := errors.New("roll back")

	err := in.DB.Work.Do(t.Context(), func(ctx context.Context) error {
		_, err := in.Store.Cancel(ctx, inboxfixture.Consumer, "m")
		return cmp.Or(err, errRollback)
	})

	require.ErrorIs(t, err, errRollback)
	require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("m"))
}

// SQLite has one writer, so a trigger stands in for the other transaction. The rollback of each try undoes its change.
func TestF3_CancelDoesNotSucceedWhileTheMessageChanges(t *testing.T) {
	for name, trigger := range map[string]string{
		"a subscriber claims it": `AFTER DELETE ON inbox_failures BEGIN
			UPDATE inbox_stored SET state = 'leased', lease_token = 'token', lease_owner = 'host', lease_until = 1; END`,
		"a redelivery takes its inbox row": `AFTER DELETE ON inbox_failures BEGIN UPDATE inbox_messages SET state = 'p'; END`,
		"its inbox row is taken last":      `BEFORE UPDATE ON inbox_messages BEGIN SELECT RAISE(IGNORE); END`,
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			in.Accept(inboxfixture.Message{ID: "m"})
			_, err := in.Protocol.Fail(t.Context(), delivery.Failure{Consumer: inboxfixture.Consumer, MessageID: "m", Error: "failed"})
			require.NoError(t, err)
			exec(t, in, "CREATE TRIGGER change "+trigger)

			result, err := in.Store.Cancel(t.Context(), inboxfixture.Consumer, "m")

			require.ErrorContains(t, err, "cancel: other transactions keep changing the message")
			require.Zero(t, result)
			require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("m"))
		})
	}
}

func TestF3_LockTimeoutIsAnErrorUnlessADeliveryHoldsTheLock(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "accepted"})
	in.Postpone(inboxfixture.Message{ID: "redelivered"}, time.Hour)
	exec(t, in, `CREATE TRIGGER by_another_transaction BEFORE UPDATE ON inbox_messages BEGIN SELECT RAISE(ABORT, 'locked'); END;
		CREATE TRIGGER by_a_delivery BEFORE INSERT ON inbox_messages BEGIN SELECT RAISE(ABORT, 'locked'); END`)
	store := storeWithLockTimeouts(in)

	_, err := store.Cancel(t.Context(), inboxfixture.Consumer, "accepted")
	require.ErrorContains(t, err, "locked")

	result, err := store.Cancel(t.Context(), inboxfixture.Consumer, "redelivered")
	require.NoError(t, err)
	require.Equal(t, inbox.ChangeResult{State: inbox.StateRunning}, result)
}

func TestF3_CancelWakesTheMessageThatItUnblocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Postpone(inboxfixture.Message{ID: "head", OrderingKey: "k"}, time.Hour)
		in.Accept(inboxfixture.Message{ID: "blocked", OrderingKey: "k"})

		subscriber, err := inboxstore.NewSubscriber(in.Store, inboxstore.SubscriberConfig{Poll: time.Hour})
		require.NoError(t, err)
		defer subscriber.Close()
		messages, err := subscriber.Subscribe(t.Context(), inboxfixture.Consumer)
		require.NoError(t, err)
		synctest.Sleep(time.Minute)

		cancel(t, in, "head")

		testutil.Receive(t, "the unblocked message", messages, testutil.Within(time.Second)).Ack()
	})
}
