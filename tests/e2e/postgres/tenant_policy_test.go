package postgres_test

import (
	"context"
	"database/sql"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func createInvoice(msg *message.Message) error {
	ctx := msg.Context()
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err != nil {
		return err
	}

	tenant := msg.Metadata.Get("tenant")

	// With true, the setting ends with the transaction, like SET LOCAL.
	if _, err := tx.ExecContext(ctx, `SELECT set_config('app.tenant', $1, true)`, tenant); err != nil {
		return err
	}

	_, err = tx.ExecContext(ctx, `INSERT INTO invoices VALUES ($1, $2)`, tenant, string(msg.Payload))
	return err
}

// documentedTenantSetup returns the SQL of docs/security.md, and checks that its handler is createInvoice.
func documentedTenantSetup(t *testing.T) string {
	page, err := os.ReadFile("../../../docs/security.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)## Row-level security\n.*?```sql\n(.*?)```.*?```go\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, blocks)
	source, err := os.ReadFile("tenant_policy_test.go")
	require.NoError(t, err)
	require.Contains(t, string(source), string(blocks[2]))
	return string(blocks[1])
}

func TestDocumentedTenantPolicyIsolatesMessages(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	db.MustExec(strings.ReplaceAll(documentedTenantSetup(t), "TO shop", "TO "+role))
	service := fixture.OpenPlain(t, roleDSN)
	work := uow.New(uow.SQLX(service), dialect.Postgres)

	order := func(id, tenant string) *message.Message {
		msg := message.NewMessage(id, []byte(id))
		msg.Metadata.Set("tenant", tenant)
		return msg
	}

	invoice := func(ctx context.Context, msg *message.Message) error {
		msg = msg.Copy()
		msg.SetContext(ctx)
		return createInvoice(msg)
	}

	orders := func(consumer string) message.Subscriber {
		return fake.Prefetched(order(consumer+"-1", "acme"), order(consumer+"-2", "globex"), order(consumer+"-3", "acme"), order(consumer+"-4", "globex"))
	}

	// bill returns an event with the tenants whose invoices the handler can see.
	bill := func(ctx context.Context, msg *message.Message) ([]*message.Message, error) {
		if err := invoice(ctx, msg); err != nil {
			return nil, err
		}

		tx, err := uow.Tx[*sqlx.Tx](ctx)
		if err != nil {
			return nil, err
		}

		var visible []byte
		err = tx.GetContext(ctx, &visible, `SELECT string_agg(DISTINCT tenant_id, ' ') FROM invoices`)
		return []*message.Message{message.NewMessage("billed-"+msg.UUID, visible)}, err
	}

	handle := func(msg *message.Message) ([]*message.Message, error) { return bill(msg.Context(), msg) }

	broker := &fake.Publisher{}
	logger := watermill.NewCaptureLogger()
	r, start := strictRouter(t, work, broker, logger)
	r.AddHandler("single", "orders", orders("single"), "billed", nil, handle)
	r.AddHandler("shared", "orders", router.Configure(orders("shared"), router.SubscriberConfig{Batch: 4}), "billed", nil, handle)

	r.AddBatchHandler("batch", "orders", orders("batch"), router.BatchConfig{MaxMessages: 4, Wait: 10 * time.Second, PublishTopic: "billed"},
		func(ctx context.Context, messages []*message.Message) (all []*message.Message, _ error) {
			for _, msg := range messages {
				events, err := bill(ctx, msg)
				if err != nil {
					return nil, err
				}
				all = append(all, events...)
			}
			return all, nil
		})

	start()
	testutil.EventuallyEqual(t, "the published messages", 12, broker.Count)

	for _, event := range broker.Messages() {
		var tenant string
		require.NoError(t, db.Get(&tenant, `SELECT tenant_id FROM invoices WHERE 'billed-' || order_id = $1`, event.UUID))
		require.Equal(t, tenant, string(event.Payload), event.UUID)
	}

	fixture.RequireRows(t, db, "invoices", 12)
	fixture.RequireRows(t, service, "invoices", 0) // no connection retains a tenant

	err := work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, invoice(ctx, order("first", "acme")))
		return invoice(ctx, order("second", ""))
	})
	require.ErrorContains(t, err, "violates row-level security policy", "a message without a tenant does not inherit one")
}
