package control_test

import (
	"context"
	"database/sql"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// projection is a read model with one row per handled message. It commits with the handler.
type projection struct {
	t  *testing.T
	db *sql.DB
}

func newProjection(t *testing.T, s stores) *projection {
	p := &projection{t: t, db: s.db}
	p.exec("CREATE TABLE projection (id varchar(20))")
	t.Cleanup(func() { p.exec("DROP TABLE projection") })
	return p
}

func (p *projection) exec(query string) {
	_, err := p.db.Exec(query)
	require.NoError(p.t, err)
}

func (p *projection) add(ctx context.Context, id string) error {
	tx, err := uow.Tx[*sql.Tx](ctx)
	if err == nil {
		_, err = tx.ExecContext(ctx, "INSERT INTO projection VALUES ('"+id+"')")
	}

	return err
}

// take returns the rows, and empties the projection.
func (p *projection) take() (ids []string) {
	rows, err := p.db.Query("SELECT id FROM projection")
	require.NoError(p.t, err)
	defer rows.Close()

	for rows.Next() {
		var id string
		require.NoError(p.t, rows.Scan(&id))
		ids = append(ids, id)
	}

	require.NoError(p.t, rows.Err())
	p.exec("DELETE FROM projection")
	return ids
}

func TestF9_ProjectionIsRebuilt(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		view := newProjection(t, s)
		output := &fake.Publisher{}
		f.consumer = "shop/timeline"
		var mails pauseRuns
		events := pauseIDs(5)

		brokers := []*pauseBroker{newPauseBroker(1), newPauseBroker(1)}
		r := startPauseRouterWith(t, router.Config{Inbox: s.inbox, Outbox: s.outbox, Publisher: output, Service: "shop"}, func(r *router.Router) {
			r.AddHandler("timeline", "posts", brokers[0], "updates", nil, func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{message.NewMessage("update-"+msg.UUID, []byte("{}"))}, view.add(msg.Context(), msg.UUID)
			})
			r.AddConsumerHandler("mail", "posts", brokers[1], mails.handle)
		})

		replay := func() {
			for _, broker := range brokers {
				want := broker.Acks() + 2*len(events)
				for _, id := range slices.Concat(events, events) {
					broker.Send(id)
				}
				testutil.EventuallyEqual(t, "the acks", want, broker.Acks)
			}
		}

		replay()
		require.ElementsMatch(t, events, view.take())

		replay()
		require.Empty(t, view.take(), "the inbox skips the whole log")

		f.forgetFails(0, inboxstore.ErrConsumerRunning, "this process runs it")
		f.pauseEarlier()
		f.forget(5)
		_, err := s.inbox.Resume(t.Context(), f.consumer)
		require.NoError(t, err)

		replay()
		require.ElementsMatch(t, events, view.take())
		require.Equal(t, events, mails.list())

		require.Equal(t, len(events), f.count("outbox_messages"), "the outbox skips an ID that it retains")

		r.stop()
		f.exec("DELETE FROM inbox_schema_routers") // a slow test has written a heartbeat

		f.forget(5)
	})
}
