//go:build extended

package mysql_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C5, D6: a producer in another language can enqueue a message with the statements in docs/formats.md.
func TestC5_D6_ProducerInAnotherLanguage(t *testing.T) {
	text, err := os.ReadFile("../../../docs/formats.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```sql\n([^`]*outbox_messages_numbers[^`]*)```").FindStringSubmatch(string(text))
	require.NotNil(t, block)

	db := openOne(t, servicetest.MySQLDSN(t))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	tx, err := db.Begin()
	require.NoError(t, err)

	for statement := range strings.SplitSeq(strings.TrimSpace(block[1]), ";\n") {
		_, err := tx.Exec(statement)
		require.NoError(t, err, statement)
	}

	require.NoError(t, tx.Commit())

	store := outboxstore.New(uow.New(uow.SQL(db), dialect.MySQL))
	results, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("order-1", []byte(`{"order":1}`))})
	require.NoError(t, err)
	require.Equal(t, outboxstore.AlreadyEnqueued, results[0].Outcome)
	require.False(t, results[0].Conflict)

	claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 10, Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, claimed, 1)

	require.NoError(t, claimed[0].Fault)
	require.JSONEq(t, `{"order":1}`, string(claimed[0].Envelope.Message.Payload))
}
