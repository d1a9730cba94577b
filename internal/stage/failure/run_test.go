package failure_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA12_RecoverMakesPanicsErrors(t *testing.T) {
	for _, value := range []any{"text", stagetest.ErrPlanned, 42} {
		err := stagetest.Call(t, failure.Recover(func(msg *message.Message) ([]*message.Message, error) {
			// An inner middleware may not restore the context after a panic.
			msg.SetContext(context.Background())
			panic(value)
		}), "m")
		require.ErrorContains(t, err, fmt.Sprint(value))
	}

	produced := []*message.Message{message.NewMessage("produced", nil)}
	handler := failure.Recover(func(*message.Message) ([]*message.Message, error) { return produced, nil })
	got, err := handler(message.NewMessage("m", nil))
	require.NoError(t, err)
	require.Equal(t, produced, got)
}

func TestA20_EndedDeliveryIsInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	deliver := func(result error) error {
		_, err := middleware.Interrupted(stagetest.Returning(result))(message.NewMessageWithContext(ctx, "m", nil))
		return err
	}

	err := deliver(stagetest.ErrPlanned)
	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.ErrorIs(t, err, stagetest.ErrPlanned)

	require.NoError(t, deliver(nil), "what is done is done")

	// The error of a delivery that is not canceled stays unchanged.
	require.Equal(t, stagetest.ErrPlanned, stagetest.Call(t, middleware.Interrupted(stagetest.Returning(stagetest.ErrPlanned)), "m"))
}

func TestOnlyTheLibrarysErrorsStayTransient(t *testing.T) {
	own := stagetest.Call(t, failure.CountAsAttempts(stagetest.Returning(inbox.ErrInFlight)), "m")
	marked := stagetest.Call(t, failure.CountAsAttempts(stagetest.Returning(pipeline.MarkAsLibraryError(inbox.ErrInFlight))), "m")

	require.False(t, inbox.Transient(own))
	require.True(t, inbox.Transient(marked))
}

func TestNackFailsARunThatReturnsNil(t *testing.T) {
	msg := message.NewMessage("m", nil)
	require.NoError(t, failure.OrNack(msg, nil))

	msg.Nack()

	require.ErrorIs(t, failure.OrNack(msg, nil), pipeline.ErrNacked)
	require.Equal(t, stagetest.ErrPlanned, failure.OrNack(msg, stagetest.ErrPlanned))
}

func TestErrorWhoseTextPanicsIsReplaced(t *testing.T) {
	var typedNil *strconv.NumError

	err := failure.OrNack(message.NewMessage("m", nil), typedNil)

	require.ErrorContains(t, err, "whose Error method panics")
}
