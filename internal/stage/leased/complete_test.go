package leased_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/leased"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestOnCompleteRunsAtOnceInATransaction(t *testing.T) {
	b := stagetest.NewBench(t)

	err := b.Work.Do(t.Context(), func(ctx context.Context) error {
		return leased.OnComplete(ctx, func(context.Context) error { return stagetest.ErrPlanned })
	})

	require.ErrorIs(t, err, stagetest.ErrPlanned)
}

func TestHandlerThatIgnoresARejectedOnCompleteFails(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
		_ = leased.OnComplete(context.Background(), func(context.Context) error { return nil })
		return nil
	}))

	err := stagetest.Call(t, handler, "m")

	require.ErrorIs(t, err, uow.ErrNoTransaction)
	require.True(t, failure.IsPermanent(err), "a retry would repeat the remote call")
	b.RequireRows(t)
}
