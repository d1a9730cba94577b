//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The subscriber's transaction is still open when the pause is written, and must not take the pause with it.
func TestA16_F1_PauseForInAJoinedTransaction(t *testing.T) {
	s := newJoinedSite(t, time.Minute)
	s.publish(t, 3)
	store := inboxstore.New(uow.New(uow.SQLX(s.db), dialect.Postgres))

	s.run(t, router.Config{}, func(r *router.Router, joining message.Subscriber) {
		r.AddConsumerHandler("joined", "orders", joining, s.handler(func(context.Context, *sql.Tx) error {
			return middleware.PauseFor(time.Hour, fixture.ErrPlanned)
		}))
	})

	testutil.Eventually(t, "the pause", func() bool {
		pauses, err := store.Pauses(t.Context())
		return err == nil && len(pauses) == 1
	}, testutil.Showing(s.log.String))
	require.EqualValues(t, 1, s.runs.Load())

	resumed, err := store.Resume(t.Context(), "joined")
	require.NoError(t, err)
	require.True(t, resumed)

	s.awaitOffset(t, 3)
	testutil.EventuallyNoError(t, "the effects", func() error {
		var effects int
		if err := s.db.Get(&effects, `SELECT count(*) FROM effects`); err != nil {
			return err
		}
		return fixture.AtLeast(effects, 3)
	}, testutil.Showing(s.log.String))
	fixture.RequireOnce(t, s.db, "joined", 3)
}
