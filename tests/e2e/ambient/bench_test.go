//go:build extended

package ambient

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// BenchmarkAmbient reports the throughput of an ambient database as a share of that of uow.Tx in a handler,
// and of that of the pool outside. Each iteration is a round that alternates between the two, so run it
// with a fixed count, such as -benchtime 15x.
func BenchmarkAmbient(b *testing.B) {
	for _, driver := range allDrivers {
		b.Run(driver, func(b *testing.B) {
			// Each side has its own pool, because Ambient affects all transactions on its pool.
			direct := newSide(b, driver, false)
			routed := newSide(b, driver, true)
			b.Run("handler", func(b *testing.B) { compare(b, direct.handle, routed.handle) })
			b.Run("outside", func(b *testing.B) { compare(b, direct.outside, routed.outside) })
			b.Run("outside read", func(b *testing.B) { compare(b, direct.read, routed.read) })

			b.Run("outside read while busy", func(b *testing.B) { // each call then reads its call stack
				other := testdb.New(b).Work
				began := make(chan struct{})
				go func() {
					_ = other.Do(b.Context(), func(ctx context.Context) error {
						close(began)
						<-ctx.Done()
						return nil
					})
				}()

				<-began
				compare(b, direct.read, routed.read)
			})
		})
	}
}

// side has the operations to compare. All but read insert a row and read a row.
type side struct {
	handle, outside, read func(context.Context) error
}

func newSide(b *testing.B, driver string, ambient bool) side {
	f := newFixture(b, driver, 2)
	write := f.bind(`INSERT INTO charges (order_id) VALUES (?)`)
	read := `SELECT order_id FROM charges LIMIT 1`
	var use func(ctx context.Context, inHandler, writes bool) error
	if f.native != nil {
		if !ambient { // without Guard
			cfg := f.native.Config()
			cfg.PrepareConn = nil
			pool, err := pgxpool.NewWithConfig(b.Context(), cfg)
			require.NoError(b, err)
			b.Cleanup(pool.Close)

			f.work = uow.New(pgxuow.Pool(pool), f.admin.Dialect)
			f.native = pool
		}

		var db pgxDBTX = f.native
		write = `INSERT INTO charges (order_id) VALUES ($1)`

		if ambient {
			db = pgxuow.Ambient(f.work)
		}

		use = func(ctx context.Context, inHandler, writes bool) (err error) {
			on := db
			if inHandler && !ambient {
				on, err = uow.Tx[pgx.Tx](ctx)
			}
			if err == nil && writes {
				_, err = on.Exec(ctx, write, "order")
			}
			if err != nil {
				return err
			}

			return on.QueryRow(ctx, read).Scan(new(string))
		}
	} else {
		var db sqlDBTX = f.pool
		if ambient {
			db = f.sql(b)
		}

		use = func(ctx context.Context, inHandler, writes bool) (err error) {
			on := db
			if inHandler && !ambient {
				on, err = uow.Tx[sqlDBTX](ctx)
			}
			if err == nil && writes {
				_, err = on.ExecContext(ctx, write, "order")
			}
			if err != nil {
				return err
			}

			return on.QueryRowContext(ctx, read).Scan(new(string))
		}
	}

	require.NoError(b, use(b.Context(), false, true)) // a row to read
	chain, err := middleware.Chain(middleware.ChainConfig{
		Inbox: inboxstore.New(f.work), Consumer: func(*message.Message) string { return "billing" },
	})
	require.NoError(b, err)

	handler := func(msg *message.Message) ([]*message.Message, error) { return nil, use(msg.Context(), true, true) }
	for _, wrap := range slices.Backward(chain) {
		handler = wrap(handler)
	}

	return side{
		handle: func(ctx context.Context) error {
			_, err := handler(message.NewMessageWithContext(ctx, watermill.NewULID(), nil))
			return err
		},
		outside: func(ctx context.Context) error { return use(ctx, false, true) },
		read:    func(ctx context.Context) error { return use(ctx, false, false) },
	}
}

func compare(b *testing.B, direct, routed func(context.Context) error) {
	const turns, callsPerTurn = 20, 25
	var ratios []float64
	var total time.Duration
	for b.Loop() {
		var took [2]time.Duration
		for turn := range 2 * turns {
			call := [2]func(context.Context) error{direct, routed}[turn%2]
			start := time.Now()

			for range callsPerTurn {
				if err := call(b.Context()); err != nil {
					b.Fatal(err)
				}
			}

			took[turn%2] += time.Since(start)
		}

		ratios = append(ratios, float64(took[0])/float64(took[1]))
		total = total + took[0]
	}

	slices.Sort(ratios)
	b.ReportMetric(ratios[0], "min-ratio")
	b.ReportMetric(ratios[len(ratios)/2], "median-ratio")
	b.ReportMetric(ratios[len(ratios)-1], "max-ratio")
	b.ReportMetric(float64(total)/float64(len(ratios)*turns*callsPerTurn), "ns/op") // of the direct call
}
