//go:build extended

package health

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// Four slow transactions occupy the pool, and a fifth waits for it.
func TestA19_SlowWorkKeepsItsConnection(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 4)
		slow := 9 * halfopen.Interval

		sleep := "SELECT pg_sleep(%f)"
		slowCommit := "INSERT INTO slow VALUES (1)"
		setup := `CREATE TABLE slow (n int);
			CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(%f); RETURN NULL; END $$;
			CREATE CONSTRAINT TRIGGER slow AFTER INSERT ON slow INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION slow()`
		if driver == "mysql" { // has no deferred triggers, but a procedure resets the age of its session
			sleep = "DO SLEEP(%f)"
			slowCommit = "CALL slow()"
			setup = "CREATE PROCEDURE slow() BEGIN DECLARE n int DEFAULT 0; WHILE n < 50 DO DO SLEEP(%f / 50); SET n = n + 1; END WHILE; END"
		}

		_, err := s.admin.Exec(fmt.Sprintf(setup, slow.Seconds()))
		require.NoError(t, err)

		var running sync.WaitGroup
		began := make(chan struct{}, 1)
		for _, work := range []func(context.Context) error{
			func(ctx context.Context) error { return s.exec(ctx, slowCommit) },
			func(ctx context.Context) error { return s.exec(ctx, fmt.Sprintf(sleep, slow.Seconds())) },
			func(ctx context.Context) error { time.Sleep(slow); return s.exec(ctx, "SELECT 1") },
			func(ctx context.Context) (err error) {
				for i := 0; i < 100 && err == nil; i++ {
					err = s.exec(ctx, fmt.Sprintf(sleep, slow.Seconds()/100))
				}
				return err
			},
			func(ctx context.Context) error { return s.exec(ctx, "SELECT 1") },
		} {
			running.Go(func() {
				assert.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
					began <- struct{}{}
					defer func() { assert.NoError(t, backend.Of(s.work).Monitor().Err()) }()
					return work(ctx)
				}))
			})

			testutil.Receive(t, "the start of the slow work", began, patiently)
		}

		running.Wait()
	})
}

func TestA19_SlowProcedureOfAnotherUserKeepsItsConnection(t *testing.T) {
	t.Parallel()

	dsn := servicetest.MySQLDSN(t)
	admin := openMySQL(t, dsn)
	cfg, err := mysql.ParseDSN(dsn)
	require.NoError(t, err)

	cfg.User = watermill.NewShortUUID()
	cfg.Passwd = "secret"
	t.Cleanup(func() { _, _ = admin.Exec("DROP USER '" + cfg.User + "'") })

	for _, statement := range []string{
		fmt.Sprintf("CREATE USER '%s' IDENTIFIED BY '%s'", cfg.User, cfg.Passwd),
		fmt.Sprintf("GRANT EXECUTE ON `%s`.* TO '%s'", cfg.DBName, cfg.User),
		fmt.Sprintf("CREATE PROCEDURE slow() DO SLEEP(%f)", 9*halfopen.Interval.Seconds()),
	} {
		_, err := admin.Exec(statement)
		require.NoError(t, err)
	}

	s := &service{work: uow.New(uow.SQL(openMySQL(t, cfg.FormatDSN())), dialect.MySQL)}
	require.NoError(t, s.exec(t.Context(), "CALL slow()"))
}

// slowWriter makes pgx start a background read, which continues after the response.
type slowWriter struct{ net.Conn }

func (c slowWriter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "slow") {
		defer time.Sleep(50 * time.Millisecond)
	}
	return c.Conn.Write(b)
}

func TestA19_BackgroundReadIsNotAnOverdueCall(t *testing.T) {
	t.Parallel()

	cfg, err := pgxpool.ParseConfig(servicetest.PostgresDSN(t))
	require.NoError(t, err)

	cfg.ConnConfig.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return slowWriter{conn}, err
	}

	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	require.NoError(t, err)
	defer pool.Close()

	s := &service{work: uow.New(pgxuow.Pool(pool), dialect.Postgres)}
	require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
		defer time.Sleep(9 * halfopen.Interval)
		return s.exec(ctx, "SELECT 'slow'")
	}))
}
