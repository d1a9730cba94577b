package ambient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func publish(ctx context.Context, outbox *outboxstore.Store, id string) error {
	return outbox.Publisher().Publish("charged", message.NewMessageWithContext(ctx, id, []byte(id)))
}

// program is a random user of one transaction, together with the outcome that it would have on a pool.
type program struct {
	t      *rapid.T
	db     database
	work   *uow.UnitOfWork
	outbox *outboxstore.Store

	writes  []*write
	open    []*part // the transactions from begin
	readers []reader
	// mayFail is set once a rollback has covered a write that would survive on a pool.
	mayFail bool
}

// part is a transaction from begin, or a nested Do.
type part struct {
	parent  *part
	tx      database
	created int // number of earlier writes
}

type write struct {
	owner           *part
	order           string
	message, undone bool
}

type reader struct {
	rows
	want []string
}

func (p *part) contains(inner *part) bool {
	return inner != nil && (inner == p || p.contains(inner.parent))
}

func (p *program) charges() (orders []string) {
	for _, w := range p.writes {
		if !w.undone && !w.message {
			orders = append(orders, w.order)
		}
	}
	return orders
}

// write records the write of send, unless send reports an error.
func (p *program) write(owner *part, message bool, send func(order string) error) {
	w := &write{owner: owner, order: fmt.Sprintf("%04d", len(p.writes)), message: message}
	err := send(w.order)
	if p.check(err); err == nil {
		p.writes = append(p.writes, w)
	}
}

func (p *program) undo(rolledBack *part) {
	for _, w := range p.writes[rolledBack.created:] {
		if rolledBack.contains(w.owner) {
			w.undone = true
		} else {
			p.mayFail = true
		}
	}
}

func (p *program) check(err error) {
	if !p.mayFail {
		require.NoError(p.t, err)
	}
}

// run takes random steps in the callback of in, and then ends the transactions that the callback began.
func (p *program) run(ctx context.Context, in *part) {
	for range rapid.IntRange(1, 12).Draw(p.t, "steps") {
		p.step(ctx, in)
	}
	for _, tx := range slices.Clone(p.open) {
		if tx.parent == in {
			p.end(ctx, tx)
		}
	}
}

func (p *program) step(ctx context.Context, in *part) {
	switch step := rapid.SampledFrom([]string{"write", "publish", "begin", "begin", "write in", "write in", "end", "end", "query", "read", "do"}).Draw(p.t, "step"); {
	case step == "write":
		p.write(in, false, func(order string) error { return p.db.exec(ctx, insert(order)) })
	case step == "publish":
		p.write(in, true, func(order string) error { return publish(ctx, p.outbox, order) })
	case step == "begin":
		tx, err := p.db.begin(ctx)
		if p.check(err); err == nil {
			p.open = append(p.open, &part{parent: in, tx: tx, created: len(p.writes)})
		}
	case step == "write in" && len(p.open) > 0:
		tx := p.open[rapid.IntRange(0, len(p.open)-1).Draw(p.t, "transaction")]
		p.write(tx, false, func(order string) error { return tx.tx.exec(ctx, insert(order)) })
	case step == "end" && len(p.open) > 0:
		p.end(ctx, p.open[rapid.IntRange(0, len(p.open)-1).Draw(p.t, "transaction")])
	case step == "query":
		r, err := p.db.query(ctx, selectCharges)
		if p.check(err); err == nil {
			p.readers = append(p.readers, reader{r, p.charges()})
		}
	case step == "read" && len(p.readers) > 0:
		p.read()
	case step == "do" && (in == nil || in.parent == nil):
		nested, fails := &part{parent: in, created: len(p.writes)}, rapid.Bool().Draw(p.t, "fails")
		err := p.work.Do(ctx, func(ctx context.Context) error {
			if p.run(ctx, nested); fails {
				return errInjected
			}
			return nil
		})
		if err != nil {
			p.undo(nested)
		}
		if !errors.Is(err, errInjected) {
			p.check(err)
		}
	}
}

func (p *program) end(ctx context.Context, tx *part) {
	p.open = slices.DeleteFunc(p.open, func(other *part) bool { return other == tx })
	if rapid.IntRange(0, 2).Draw(p.t, "commits") > 0 {
		err := tx.tx.commit(ctx)
		if p.check(err); err != nil {
			p.undo(tx)
		}
		return
	}
	p.undo(tx)
	p.check(tx.tx.rollback(ctx))
}

func (p *program) read() {
	r := p.readers[0]
	p.readers = p.readers[1:]
	got, err := r.rest()
	if p.check(err); !p.mayFail {
		require.Equal(p.t, r.want, got)
	}
}

// The program continues after every error. It commits exactly the writes that were reported as successful and
// not rolled back, or nothing. It succeeds unless a rollback covers another write.
func TestA29_OverlappingTransactionsMatchModel(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db, outbox := f.open(t), outboxstore.New(f.work)
		rapid.Check(t, func(rt *rapid.T) {
			require.NoError(rt, f.admin.Clear())
			p := &program{t: rt, db: db, work: f.work, outbox: outbox}
			err := f.work.Do(t.Context(), func(ctx context.Context) error {
				for p.run(ctx, nil); len(p.readers) > 0; {
					p.read()
				}
				return nil
			})
			if p.check(err); err != nil {
				p.writes = nil
			}
			require.Equal(rt, p.charges(), f.committed(rt))
			messages := slices.DeleteFunc(p.writes, func(w *write) bool { return w.undone || !w.message })
			require.Len(rt, messages, f.count(rt, "outbox_messages"))
		})
	})
}

func TestA29_GoroutinesTakeTurns(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		const goroutines, rounds = 6, 5
		db, outbox := f.open(t), outboxstore.New(f.work)
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			var running sync.WaitGroup
			for g := range goroutines {
				running.Go(func() {
					for round := range rounds {
						id := strconv.Itoa(g*rounds + round)
						assert.NoError(t, publish(ctx, outbox, id))
						assert.NoError(t, db.save(ctx, "a"+id))
						assert.NoError(t, f.work.Do(ctx, func(ctx context.Context) error { return db.exec(ctx, insert("b"+id)) }))
						seen, err := db.list(ctx)
						assert.NoError(t, err)
						assert.Subset(t, seen, []string{"a" + id, "b" + id})
					}
				})
			}
			running.Wait()
			return nil
		}))
		require.Len(t, f.committed(t), 2*goroutines*rounds)
		require.Equal(t, goroutines*rounds, f.count(t, "outbox_messages"))
	})
}

func TestA29_WritesWhileRowsAreOpen(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db, outbox := f.open(t), outboxstore.New(f.work)
		require.NoError(t, db.exec(t.Context(), insert("a")+", ('b'), ('c')"))
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			r, err := db.query(ctx, selectCharges)
			require.NoError(t, err)
			for order := ""; r.next(); {
				require.NoError(t, db.exec(ctx, `UPDATE charges SET order_id = 'x' WHERE order_id = 'none'`))
				require.NoError(t, r.scan(&order), "the current row survives")
				require.NoError(t, publish(ctx, outbox, order))
				require.NoError(t, db.exec(ctx, insert(order+"2")))
			}
			require.NoError(t, r.close())
			r, err = db.query(ctx, selectCharges) // still open at the commit
			t.Cleanup(func() { _ = r.close() })
			return err
		}))
		require.Equal(t, []string{"a", "a2", "b", "b2", "c", "c2"}, f.committed(t))
	})
}

func TestA29_MisuseCommitsNothing(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		for want, misuse := range map[string]func(context.Context){
			"is still open": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.exec(ctx, insert("b")))
				t.Cleanup(func() { _ = tx.rollback(ctx) })
			},
			"was not part of it": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, db.exec(ctx, insert("b")))
				_ = tx.rollback(ctx)
			},
			"or message that": func(ctx context.Context) {
				tx, err := db.begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.exec(ctx, "SAVEPOINT own"))
				require.NoError(t, db.exec(ctx, insert("b")))
				_ = tx.exec(ctx, "ROLLBACK TO SAVEPOINT own")
				_ = tx.commit(ctx)
			},
			"was canceled while it ran": func(ctx context.Context) {
				slow := map[string]string{
					"sqlite":  `INSERT INTO charges WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n`,
					"mariadb": `DO SLEEP(2)`,
				}[f.driver]
				if slow == "" {
					slow = `SELECT pg_sleep(30)`
				}
				short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
				defer cancel()
				require.Error(t, db.exec(short, slow))
				require.Error(t, db.exec(ctx, insert("b")))
			},
		} {
			require.ErrorContains(t, f.work.Do(t.Context(), func(ctx context.Context) error {
				require.NoError(t, db.exec(ctx, insert("a")))
				misuse(ctx)
				return nil
			}), want)
			require.Empty(t, f.committed(t), want)
		}
	})
}

func TestA29_SavepointsEndAsTransactionsDo(t *testing.T) {
	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		var called []string
		require.NoError(t, f.work.Do(t.Context(), func(ctx context.Context) error {
			canceled, cancel := context.WithCancel(ctx)
			tx, err := db.begin(canceled)
			require.NoError(t, err)
			require.NoError(t, tx.exec(ctx, insert("canceled")))
			require.NoError(t, uow.AfterCommit(ctx, func() { called = append(called, "canceled") }))
			cancel()
			require.Error(t, tx.commit(canceled))
			require.Error(t, tx.exec(ctx, insert("ended")))
			require.ErrorIs(t, db.exec(canceled, insert("unsent")), context.Canceled)

			tx, err = db.begin(ctx)
			require.NoError(t, err)
			require.Error(t, tx.exec(ctx, `INSERT INTO charges VALUES (NULL)`))
			if err := tx.commit(ctx); f.admin.Engine == "postgres" {
				require.Error(t, err)
			}

			require.ErrorContains(t, db.exec(ctx, "/* early */ commit"), "cannot begin or commit")
			require.NoError(t, uow.AfterCommit(ctx, func() { called = append(called, "kept") }))
			return db.exec(ctx, insert("kept"))
		}))
		require.Equal(t, []string{"kept"}, f.committed(t))
		require.Equal(t, []string{"kept"}, called)
	})
}
