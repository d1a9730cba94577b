package routertest_test

import (
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// docs/testing.md quotes this file.

func charge(msg *message.Message) ([]*message.Message, error) {
	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err != nil {
		return nil, err
	}
	_, err = tx.ExecContext(msg.Context(), `INSERT INTO charges VALUES ($1)`, msg.UUID)
	return []*message.Message{message.NewMessage(watermill.NewUUID(), msg.Payload)}, err
}

func TestDuplicateHasOneEffectAndPublishesOneEvent(t *testing.T) {
	h := routertest.New(t)
	_, err := h.DB.Exec(`CREATE TABLE charges (order_id text)`)
	require.NoError(t, err)
	h.Router.AddHandler("billing", "placed", h.Subscriber, "charged", nil, charge)

	msg := message.NewMessage("order-1", []byte(`{"cents":100}`))
	require.NoError(t, h.Deliver("placed", msg))
	require.NoError(t, h.Deliver("placed", msg))

	var charges int
	require.NoError(t, h.DB.QueryRow(`SELECT count(*) FROM charges`).Scan(&charges))
	require.Equal(t, 1, charges)
	events := h.Published("charged")
	require.Len(t, events, 1)
	require.JSONEq(t, `{"cents":100}`, string(events[0].Payload))
}

func TestDeadAfterTheWholeRetrySchedule(t *testing.T) {
	h := routertest.New(t)
	unavailable := errors.New("the payment provider is unavailable")
	h.Router.AddConsumerHandler("billing", "placed", h.Subscriber, func(*message.Message) error {
		return unavailable
	})

	require.ErrorIs(t, h.Deliver("placed", message.NewMessage("order-1", []byte("100"))), unavailable)
	require.ErrorIs(t, h.Advance(2*time.Hour), unavailable)
	require.Empty(t, h.Dead()) // the last retry is still ahead

	require.ErrorIs(t, h.Advance(time.Hour), unavailable)
	dead := h.Dead()
	require.Len(t, dead, 1)
	require.Equal(t, 7, dead[0].Attempts)
	require.Equal(t, unavailable.Error(), dead[0].LastError)
	require.Equal(t, "100", string(dead[0].Envelope.Message.Payload))
}
