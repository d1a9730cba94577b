package notify

import (
	"context"
	"database/sql/driver"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/jackc/pgx/v6/stdlib"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/lib/pq"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// rawDriver passes a driver's connection through FromDriver.
type rawDriver struct {
	server
	conn any
}

func (d *rawDriver) Dedicated(_ context.Context, use func(Conn) error) error {
	d.opened.Add(1)
	conn, err := FromDriver(d.conn)
	if err != nil {
		return err
	}
	conn.Exec = func(context.Context, string) (int64, error) { return 1, nil }
	return use(conn)
}

type backend[ID any] struct{}

func (b backend[ID]) PgConn() backend[ID] { return b }
func (backend[ID]) PID() (id ID)          { return id }

type waiting[Arg, Result any] struct{ backend[uint32] }

func (waiting[Arg, Result]) WaitForNotification(Arg) (*Result, error) { panic("planned panic") }

func TestC14_ChangedDriverFallsBackToPolling(t *testing.T) {
	type notification struct{ Payload string }

	for name, c := range map[string]struct {
		conn  any
		cause string
	}{
		"pq socket":     {&pq.Conn{}, "no field c"},
		"wrapped pq":    {struct{ driver.Conn }{&pq.Conn{}}, "no field c"},
		"no PgConn":     {stdlib.New(struct{}{}), "PgConn"},
		"PID type":      {stdlib.New(backend[int64]{}), "PID"},
		"no wait":       {stdlib.New(backend[uint32]{}), "WaitForNotification"},
		"wait argument": {stdlib.New(waiting[time.Duration, notification]{}), "WaitForNotification"},
		"payload type":  {stdlib.New(waiting[context.Context, struct{ Payload []byte }]{}), "WaitForNotification"},
		"wait panics":   {stdlib.New(waiting[context.Context, notification]{}), "planned panic"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &rawDriver{conn: c.conn}
				log := testlog.New()
				defer New(Config{Driver: d}).Watch(t.Context(), Watcher{Poll: func() {}, Logger: log})()
				time.Sleep(time.Hour)
				require.Equal(t, 1, log.Count("error", "dependency_unreadable", c.cause), log.String())
				require.Equal(t, 1, log.Count("info", "notifications_unavailable"))
				require.EqualValues(t, 1, d.opened.Load())
			})
		})
	}
}
