//go:build extended

package inbox_test

import (
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A21, C1: the handler sets a tenant's schema for each message. Each output goes to that tenant's outbox, not to the
// outbox of the last message in the shared transaction.
func TestC1_A21_OutputOfEachTenant(t *testing.T) {
	direct, dsn := fixture.OpenPostgresDSN(t)
	tenants := []string{"ta", "tb", "tc"}
	for _, tenant := range tenants {
		_, err := direct.Exec(`CREATE SCHEMA ` + tenant + `; CREATE TABLE ` + tenant + `.outbox_messages (LIKE outbox_messages INCLUDING ALL)`)
		require.NoError(t, err)
	}

	db := fixture.PQPrepared.Open(t, dsn, 8)
	r, err := message.NewRouter(message.RouterConfig{}, nil)
	require.NoError(t, err)
	r.AddMiddleware(middleware.Shared(db.Work, inboxstore.New(db.Work), middleware.SharedConfig{Outbox: outboxstore.New(db.Work)}))

	in := make(fake.ManualSubscription)
	r.AddHandler("h", "in", in, "out", &fake.Publisher{}, func(msg *message.Message) ([]*message.Message, error) {
		conn, err := db.Work.Conn(msg.Context())
		if err == nil {
			_, err = conn.Exec(msg.Context(), `SET LOCAL search_path TO `+msg.Metadata.Get("tenant")+`, public`)
		}
		return []*message.Message{message.NewMessage("of "+msg.UUID, []byte("{}"))}, err
	})

	stop := testutil.Run(t, r)

	want := map[string][]string{}
	var sent []*message.Message
	for i := range 60 { // most of them share a transaction
		tenant := tenants[i%len(tenants)]
		msg := message.NewMessage(fmt.Sprintf("%02d", i), []byte("{}"))
		msg.Metadata.Set("tenant", tenant)
		want[tenant] = append(want[tenant], "of "+msg.UUID)
		sent = append(sent, msg)
		in <- msg
	}

	for _, msg := range sent {
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
			t.Fatal(msg.UUID, " was nacked")
		}
	}

	close(in)
	stop()

	for tenant, ids := range want {
		var got []string
		require.NoError(t, direct.Select(&got, `SELECT message_id FROM `+tenant+`.outbox_messages ORDER BY 1`))
		require.Equal(t, ids, got, tenant)
	}
}
