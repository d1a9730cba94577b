package outbox_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC2_NilAndEmptyPayloadsStayDistinct(t *testing.T) {
	t.Run("SQLite", func(t *testing.T) {
		emptyPayloadsStayDistinct(t, uow.New(uow.SQLX(fixture.OpenSQLite(t)), dialect.SQLite))
	})

	t.Run("PostgreSQL", func(t *testing.T) {
		db, _ := fixture.OpenPostgresDSN(t)
		emptyPayloadsStayDistinct(t, uow.New(uow.SQLX(db), dialect.Postgres))
	})

	t.Run("MySQL", func(t *testing.T) {
		db, err := sql.Open("mysql", servicetest.MySQLDSN(t))
		require.NoError(t, err)
		defer db.Close()
		require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
		emptyPayloadsStayDistinct(t, uow.New(uow.SQL(db), dialect.MySQL))
	})
}

func emptyPayloadsStayDistinct(t *testing.T, work *uow.UnitOfWork) {
	ctx := t.Context()
	store := outboxstore.New(work)

	// claim checks the payload of the only due row, and makes the row dead.
	claim := func(want []byte, step string) (seq int64) {
		rows, err := store.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 1, Lease: time.Minute})
		require.NoError(t, err)
		require.Len(t, rows, 1)
		require.NoError(t, rows[0].Fault)
		assert.Equal(t, want, []byte(rows[0].Envelope.Message.Payload), step)
		_, err = queuetest.Of(store).Reject(ctx, []storage.Rejection{{Lease: rows[0].Lease, Error: "rejected"}})
		require.NoError(t, err)
		return rows[0].Lease.Seq
	}

	for topic, payload := range map[string][]byte{"nil": nil, "empty": {}, "text": []byte("text")} {
		later := message.NewMessage("later", payload)
		delay.Message(later, delay.For(time.Hour))
		_, err := store.AppendOwn(ctx, outboxstore.FromMessage(topic, message.NewMessage("now", payload)), outboxstore.FromMessage(topic, later))
		require.NoError(t, err)

		claim(payload, "appended")
		_, err = store.Reschedule(ctx, topic, "later", time.Now().Add(-time.Hour))
		require.NoError(t, err)
		_, err = store.Edit(ctx, claim(payload, "rescheduled"), outboxstore.Edit{By: "test", Metadata: map[string]string{"k": "v"}})
		require.NoError(t, err)

		_, err = store.Edit(ctx, claim(payload, "metadata edited"), outboxstore.Edit{By: "test", Payload: []byte{}})
		require.NoError(t, err)
		claim([]byte{}, "payload edited")
	}
}
