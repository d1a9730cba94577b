//go:build extended

package ambient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// program is a random user of one transaction, together with the outcome that it would have on a pool.
type program struct {
	t      *rapid.T
	db     database
	work   *uow.UnitOfWork
	outbox *outboxstore.Store

	parts   int
	writes  []*write
	open    []*part // the transactions from begin
	running []*part // the nested calls of Do
	readers []reader
	// mayFail is set once a rollback has covered a write or an open transaction that would survive on a pool.
	mayFail bool
}

// part is a transaction from begin, or a nested Do.
type part struct {
	parent  *part
	tx      database
	number  int // in the order of their start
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

func (p *program) newPart(in *part, tx database) *part {
	p.parts++
	return &part{parent: in, tx: tx, number: p.parts, created: len(p.writes)}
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
	p.check(err)
	if err == nil {
		p.writes = append(p.writes, w)
	}
}

func (p *program) undo(rolledBack *part) {
	for _, tx := range slices.Concat(p.open, p.running) {
		p.mayFail = p.mayFail || tx.number > rolledBack.number
	}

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
		p.check(err)
		if err == nil {
			p.open = append(p.open, p.newPart(in, tx))
		}

	case step == "write in" && len(p.open) > 0:
		tx := p.open[rapid.IntRange(0, len(p.open)-1).Draw(p.t, "transaction")]
		p.write(tx, false, func(order string) error { return tx.tx.exec(ctx, insert(order)) })
	case step == "end" && len(p.open) > 0:
		p.end(ctx, p.open[rapid.IntRange(0, len(p.open)-1).Draw(p.t, "transaction")])

	case step == "query":
		r, err := p.db.query(ctx, selectCharges)
		p.check(err)
		if err == nil {
			p.readers = append(p.readers, reader{r, p.charges()})
		}

	case step == "read" && len(p.readers) > 0:
		p.read()

	case step == "do" && (in == nil || in.parent == nil):
		nested := p.newPart(in, database{})
		fails := rapid.Bool().Draw(p.t, "fails")

		err := p.work.Do(ctx, func(ctx context.Context) error {
			p.running = append(p.running, nested)
			defer func() { p.running = p.running[:len(p.running)-1] }()
			p.run(ctx, nested)
			if fails {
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
		p.check(err)
		if err != nil {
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
	p.check(err)
	if !p.mayFail {
		require.Equal(p.t, r.want, got)
	}
}

// The program continues after every error. It commits exactly the writes that were reported as successful and
// not rolled back, or nothing. It succeeds unless a rollback covers other work.
func TestA29_OverlappingTransactionsMatchModel(t *testing.T) {
	harness.RapidDefaults(60, 30)

	onDrivers(t, allDrivers, func(t *testing.T, f *fixture) {
		db := f.open(t)
		outbox := outboxstore.New(f.work)
		rapid.Check(t, func(rt *rapid.T) {
			require.NoError(rt, f.admin.Clear())
			p := &program{t: rt, db: db, work: f.work, outbox: outbox}
			err := f.work.Do(t.Context(), func(ctx context.Context) error {
				for p.run(ctx, nil); len(p.readers) > 0; {
					p.read()
				}
				return nil
			})
			p.check(err)

			if err != nil {
				p.writes = nil
			}

			require.Equal(rt, p.charges(), f.committed(rt))
			messages := slices.DeleteFunc(p.writes, func(w *write) bool { return w.undone || !w.message })
			require.Len(rt, messages, f.count(rt, "outbox_messages"))
		})
	})
}
