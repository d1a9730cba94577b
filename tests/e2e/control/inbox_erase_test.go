package control_test

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// dump returns the sorted rows of all tables that contain text, as bytes or in hexadecimal.
func (f inboxFixture) dump(text string) (lines []string) {
	f.t.Helper()

	for _, table := range tables {
		lines = append(lines, f.dumpTable(table)...)
	}

	slices.Sort(lines)
	return slices.DeleteFunc(lines, func(line string) bool {
		return !strings.Contains(line, text) && !strings.Contains(strings.ToLower(line), hex.EncodeToString([]byte(text)))
	})
}

func (f inboxFixture) dumpTable(table string) (lines []string) {
	rows, err := f.db.QueryContext(f.t.Context(), "SELECT * FROM "+table)
	require.NoError(f.t, err)
	defer rows.Close()

	columns, err := rows.Columns()
	require.NoError(f.t, err)

	for rows.Next() {
		values := make([]sql.NullString, len(columns))
		dest := make([]any, len(columns))
		for i := range values {
			dest[i] = &values[i]
		}

		require.NoError(f.t, rows.Scan(dest...))
		lines = append(lines, fmt.Sprint(table, values))
	}

	require.NoError(f.t, rows.Err())
	return lines
}

// fillEveryState stores 8 messages and one original. 5 of the messages are unfinished or dead, and 2
// have a failure count. It returns their IDs, which start with the tenant.
func (f inboxFixture) fillEveryState() (ids []string) {
	id := func(state string) string {
		ids = append(ids, f.tenant+"-"+state)
		return ids[len(ids)-1]
	}
	messages, stop := f.subscribe()
	f.accept(id("processed"), f.secret, 0)
	f.process(messages, ids[0])
	stop()
	f.accept(id("pending"), f.secret, 0)
	f.accept(id("scheduled"), "", time.Hour)
	f.postpone(id("retrying"), f.secret)
	f.bury(id("dead"))

	edited := id("edited")
	f.bury(edited)
	changed, err := f.store.EditDead(f.t.Context(), f.finding(edited, inbox.StateDead).Seq, inbox.Edit{Payload: []byte(f.secret + "!"), By: "Zoë"})
	require.NoError(f.t, err)
	require.Equal(f.t, 1, changed.Changed)

	canceled := id("canceled")
	f.accept(canceled, "", 0)
	f.cancel(f.t.Context(), canceled, true, inbox.StateCanceled)

	// only the inbox row has the tenant
	superseded := id("superseded")
	unknown := f
	unknown.tenant = ""
	unknown.bury(superseded)
	unknown.fail(superseded)
	f.redeliver(superseded)
	return ids
}

func TestF5_InboxEraseByTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) { inboxEraseEveryState(t, s, false) })
}

func TestF5_InboxEraseByID(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) { inboxEraseEveryState(t, s, true) })
}

func inboxEraseEveryState(t *testing.T, s stores, byID bool) {
	f := newInboxFixture(t, s)
	other := newInboxFixture(t, s)
	ctx := t.Context()
	other.consumer = "stock"
	other.tenant = "globex"
	other.secret = "KEEP-0815"
	ids := f.fillEveryState()
	other.bury("globex-dead")
	other.postpone("globex-retrying", other.secret)
	other.consumer = f.consumer
	other.accept("globex-neighbor", "", time.Hour)
	kept := f.dump(other.tenant)

	all := f.dump("")
	require.NotEmpty(t, f.dump(f.secret))

	erasures := []inbox.Erasure{{Tenant: f.tenant}}
	if byID {
		erasures = nil
		for _, id := range ids {
			erasures = append(erasures, inbox.Erasure{MessageID: id})
		}
	}

	eraseAll := func(dryRun bool) (sum inbox.EraseResult) {
		for _, e := range erasures {
			e.DryRun = dryRun
			n, err := f.store.Erase(ctx, e)
			require.NoError(t, err)
			sum = inbox.EraseResult{Messages: sum.Messages + n.Messages, Canceled: sum.Canceled + n.Canceled, Errors: sum.Errors + n.Errors}
		}
		return sum
	}

	want := inbox.EraseResult{Messages: 9, Canceled: 5, Errors: f.errorCount(2, "name = 'billing'")}
	require.Equal(t, want, eraseAll(true))
	require.Equal(t, all, f.dump(""), "a dry run changes nothing")
	require.Equal(t, want, eraseAll(false))
	require.Zero(t, eraseAll(false))

	for _, id := range ids {
		require.Equal(t, inbox.Duplicate, f.redeliver(id), id)

		var again inboxstore.Result
		if slices.ContainsFunc(f.find(id), func(found inbox.Finding) bool { return found.State == inbox.StateCanceled }) {
			again = f.acceptCanceled(id)
		} else {
			again = f.accept(id, "", 0)
		}
		require.Equal(t, inboxstore.AlreadyAccepted, again.Outcome, id)
		require.NotContains(t, fmt.Sprintf("%+v %s %+v", again, again.Envelope.Message.Payload, f.find(id)), f.secret)
	}

	for _, state := range []string{"pending", "scheduled", "retrying", "dead", "canceled"} {
		require.True(t, f.finding("acme-"+state, inbox.StateCanceled).Erased, state)
		resent := f.key("acme-" + state)
		resent.MessageID = "resent " + state
		outcome, err := f.deliver(ctx, resent, nil)
		require.NoError(t, err)
		require.Equal(t, state != "dead", outcome == inbox.Duplicate, "the idempotency key of %s", state)
	}

	require.True(t, f.finding("acme-processed", inbox.StateHandled).Erased)
	found := f.find("acme-edited")
	original := found[slices.IndexFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateEdited })]
	require.True(t, original.Erased)

	row, err := f.store.ReadEdited(ctx, original.Seq)
	require.NoError(t, err)
	require.Equal(t, "Zoë", row.By)
	require.Empty(t, string(row.Envelope.Message.Payload)+row.Envelope.Message.Metadata.Get("email")+row.LastError)

	dead, err := f.store.ListDead(ctx, inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1, "only the other tenant's message is dead")
	require.Empty(t, f.dump(f.secret))
	require.Equal(t, kept, f.dump(other.tenant))

	other.finding("globex-neighbor", inbox.StateAccepted)
}

func TestF5_InboxEraseSelectsNarrowly(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		stock := newInboxFixture(t, s)
		globex := newInboxFixture(t, s)
		stock.consumer = "stock"
		globex.tenant = "globex"
		f.accept("shared", "", 0)
		stock.accept("shared", "", 0)
		f.erase(inbox.Erasure{MessageID: "shared", Tenant: "globex"}, inbox.EraseResult{})
		f.erase(inbox.Erasure{MessageID: "shared", Consumer: "stock"}, inbox.EraseResult{Messages: 1, Canceled: 1})
		f.finding("shared", inbox.StateAccepted)

		globex.bury("reused") // a dead message does not reserve its ID
		f.redeliver("reused")
		f.erase(inbox.Erasure{Tenant: "globex"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: f.errorCount(0, "tenant_id = 'globex'")})
		require.False(t, f.finding("reused", inbox.StateHandled).Erased)

		globex.bury("leased")
		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(f.store).TakeLease(ctx, f.key("leased"), time.Hour)
			return err
		}))
		f.erase(inbox.Erasure{MessageID: "leased", Tenant: f.tenant}, inbox.EraseResult{Messages: 1, Canceled: 1})
		require.Equal(t, inbox.StateDead, f.find("leased")[1].State, "the other tenant's message stays")

		f.fail("at the broker")
		f.erase(inbox.Erasure{MessageID: "at the broker"}, inbox.EraseResult{Messages: 1, Canceled: 1, Errors: f.errorCount(1, "message_id = 'at the broker'")})
		_, err := inboxtest.Protocol(f.store).Fail(t.Context(), delivery.Failure{Consumer: f.consumer, MessageID: "at the broker", Error: f.secret})
		require.ErrorIs(t, err, inbox.ErrInFlight)
		require.Zero(t, f.errorCount(0, "message_id = 'at the broker'"))
		f.erase(inbox.Erasure{MessageID: "at the broker"}, inbox.EraseResult{})
		require.True(t, f.finding("at the broker", inbox.StateCanceled).Erased)
		require.Equal(t, inbox.Duplicate, f.redeliver("at the broker"))
	})
}

func TestF5_InboxEraseByTenantReadsEveryPage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.accept("early", "", 0)

		// The 3,125 rows of another consumer fill more than the first page of each scan.
		const digits = "(SELECT 0 AS n UNION ALL SELECT 1 UNION ALL SELECT 2 UNION ALL SELECT 3 UNION ALL SELECT 4)"
		const n, numbers = "a.n * 625 + b.n * 125 + c.n * 25 + d.n * 5 + e.n",
			" FROM " + digits + " AS a, " + digits + " AS b, " + digits + " AS c, " + digits + " AS d, " + digits + " AS e"
		f.exec("INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata) SELECT -10 - (" + n + "), 'audit', '', " + n + ", '', '{}'" + numbers)
		f.exec("INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) SELECT 'audit', " + n + ", '', 1, ''" + numbers)
		const attempts = "INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text) "
		f.exec(attempts + "SELECT 'inbox', consumer, message_id, last_failed_at, 1, 'globex', '' FROM inbox_failures")
		f.fail("processed")
		f.redeliver("processed")
		f.fail("failing") // only its attempt has the tenant
		f.exec("DELETE FROM inbox_schema_attempts WHERE name = 'billing'")
		f.exec(attempts + "SELECT 'inbox', consumer, message_id, last_failed_at, 1, 'acme', last_error FROM inbox_failures WHERE message_id = 'failing'")

		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Messages: 2, Canceled: 2, Errors: 3})
		require.Zero(t, f.count("inbox_failures WHERE consumer = 'billing'")+f.count("inbox_schema_attempts WHERE name = 'billing'"))
		require.Equal(t, 3125, f.count("inbox_schema_attempts"))
		require.Equal(t, 3125, f.count("inbox_stored WHERE state = 'accepted'"))
	})
}

// A leased handler holds no lock, so the erasure overtakes it. It then succeeds, fails, or fails
// permanently.
func TestF5_InboxEraseDuringTheHandler(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
		r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
		require.NoError(t, err)

		erased := make(chan inbox.EraseResult, 100)
		results := map[string]error{"succeeds": nil, "fails": errors.New(f.secret), "permanent": middleware.Permanent(errors.New(f.secret))}
		r.AddConsumerHandler(f.consumer, "orders", router.Configure(broker, router.SubscriberConfig{Mode: router.Leased, Retry: router.Retry{Tries: 1}}), func(msg *message.Message) error {
			result, err := f.store.Erase(t.Context(), inbox.Erasure{MessageID: msg.UUID})
			erased <- result
			_, outcome, _ := strings.Cut(msg.UUID, " ")
			return errors.Join(err, results[outcome])
		})

		stop := testutil.Run(t, r)

		for outcome := range results {
			f.accept("accepted "+outcome, "", 0)
			require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1}, withoutList(<-erased))
			require.NoError(t, broker.Publish("orders", message.NewMessage("broker "+outcome, []byte(f.secret))))
			require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1}, withoutList(<-erased))
		}

		stop()
		require.Empty(t, erased, "an erased message must not be retried")

		for outcome := range results {
			require.True(t, f.finding("accepted "+outcome, inbox.StateCanceled).Erased)
			require.True(t, f.finding("broker "+outcome, inbox.StateCanceled).Erased)
		}

		require.Empty(t, f.dump(f.secret))
	})
}

func TestF5_InboxEraseReportsLockedMessages(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.store = inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond))

		messages, _ := f.subscribe()
		f.accept("running", "", 0)
		f.accept("scheduled", "", time.Hour)

		_, err := f.handle(f.receive(messages, "running"), func(ctx context.Context) error {
			f.cancel(uow.Detach(ctx), "running", false, inbox.StateRunning)
			result, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
			require.ErrorIs(t, err, inbox.ErrInFlight)
			require.Equal(t, inbox.EraseResult{Messages: 1, Canceled: 1}, withoutList(result))
			return nil
		})
		require.NoError(t, err)

		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Messages: 1})
		require.True(t, f.finding("running", inbox.StateHandled).Erased)
	}, "postgres") // the other databases wait for the connection's timeout
}

// The ID's history has two tenants, so the message that its broker retries may belong to either.
func TestF5_InboxEraseKeepsAMessageOfUnknownTenant(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		globex := newInboxFixture(t, s)
		globex.tenant = "globex"
		globex.secret = "KEEP-0815"
		f.bury("reused")
		f.exec("DELETE FROM inbox_stored") // as a discard would
		_, _, err := inboxtest.Protocol(f.store).Postpone(t.Context(), delivery.Postponed{Key: globex.key("reused"), Error: globex.secret}, func(int) time.Duration { return 0 })
		require.NoError(t, err)

		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{Errors: 2})
		require.Empty(t, f.dump(f.secret))
		require.Equal(t, inbox.Fresh, globex.redeliver("reused"))
	}, "postgres")
}
