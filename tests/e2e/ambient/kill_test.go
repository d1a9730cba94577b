package ambient

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// childVariable makes the test binary a service. It holds the library, the engine, the number of writes
// after which the service asks to be killed, and the connection string.
const childVariable = "AMBIENT_TEST_SERVICE"

const killedOrders = 40

// Each process receives every message twice, so each restart is a redelivery of everything.
func TestA29_RepositoriesAreExactUnderKills(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	for _, service := range []string{"plain sqlite", "plain postgres", "plain mariadb", "GORM sqlite", "GORM postgres", "GORM mariadb", "sqlc postgres"} {
		t.Run(service, func(t *testing.T) {
			f := &fixture{admin: databases.Borrow(t, strings.Fields(service)[1])}
			start := func(writes int) (*exec.Cmd, *bufio.Reader) {
				child := exec.CommandContext(t.Context(), os.Args[0])
				child.Env = append(os.Environ(), fmt.Sprint(childVariable, "=", service, " ", writes, " ", f.admin.DSN))
				child.Stderr = os.Stderr
				out, err := child.StdoutPipe()
				require.NoError(t, err)
				require.NoError(t, child.Start())
				return child, bufio.NewReader(out)
			}

			for _, writes := range []int{7, 1, 12, 0} {
				child, out := start(writes)
				line, err := out.ReadString('\n')
				require.NoError(t, err)
				require.NoError(t, child.Process.Kill())
				require.Error(t, child.Wait())
				require.Equal(t, map[bool]string{false: "written\n", true: "done\n"}[writes == 0], line)
			}

			require.Equal(t, orders(killedOrders), f.committed(t))
		})
	}
}

func runChild() {
	settings := strings.SplitN(os.Getenv(childVariable), " ", 4)
	last, _ := strconv.ParseInt(settings[2], 10, 64)

	work, charge, err := openService(settings[0], settings[1], settings[3])
	if err != nil {
		log.Fatal(err)
	}

	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Retry: router.Retry{Interval: time.Millisecond}}, watermill.NopLogger{})
	if err != nil {
		log.Fatal(err)
	}

	queue := fake.NewQueue(4, 2*killedOrders)
	ids := orders(killedOrders)
	queue.Send(append(ids, ids...)...)

	var writes atomic.Int64
	r.AddConsumerHandler("billing", "orders", queue, failing(func(ctx context.Context, order string) error {
		if err := charge(ctx, order); err != nil {
			return err
		}

		count := writes.Add(1)
		if count == last {
			fmt.Println("written")
		}

		// Later writes wait for the kill too. Otherwise they could leave too few orders for the next process.
		if last > 0 && count >= last {
			time.Sleep(patience)
		}
		return nil
	}))

	go func() { log.Fatal(r.Run(context.Background())) }()
	err = testutil.Poll("the acks", func() error {
		if acks := queue.Acks(); acks < 2*killedOrders {
			return fmt.Errorf("got %d, want %d", acks, 2*killedOrders)
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println("done")
	time.Sleep(patience)
	os.Exit(0)
}

func openService(library, engine, dsn string) (*uow.UnitOfWork, repository, error) {
	if library == "sqlc" {
		pool, err := pgxpool.New(context.Background(), dsn)
		work := uow.New(pgxuow.Pool(pool), dialect.Postgres)
		return work, sqlcRepository(pgxuow.Ambient(work)), err
	}

	open := func(dsn string) (*sql.DB, error) { return sql.Open(engine, dsn) }
	if engine == "mariadb" {
		open = mysqluow.Open
	}

	pool, err := open(dsn)
	if err != nil {
		return nil, nil, err
	}

	pool.SetMaxIdleConns(16) // the default closes most connections after each transaction
	work := uow.New(uow.SQL(pool), map[string]dialect.Dialect{"sqlite": dialect.SQLite, "postgres": dialect.Postgres, "mariadb": dialect.MySQL}[engine])
	if library == "plain" {
		return work, plainRepository(uow.Ambient(work)), nil
	}

	charge, err := gormRepository(uow.Ambient(work), engine, false)
	return work, charge, err
}
