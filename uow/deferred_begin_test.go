package uow_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// pipeliner is a fake database that records its calls.
type pipeliner struct {
	asked                       []string
	reserving, beginning, query error
}

func (p *pipeliner) note(what string) { p.asked = append(p.asked, what) }

func (p *pipeliner) Validate() error            { return nil }
func (p *pipeliner) Ping(context.Context) error { return nil }

func (p *pipeliner) Adopt(any) (uow.Conn, error) { return nil, uow.ErrWrongType }

func (p *pipeliner) Reserve(ctx context.Context, _ sql.TxOptions) (uow.Reserved, error) {
	if p.reserving != nil || ctx.Err() != nil {
		return nil, errors.Join(p.reserving, ctx.Err())
	}
	p.note("reserve")
	return p, nil
}

func (p *pipeliner) Release() { p.note("release") }

type pipelinerAtOnce struct{ *pipeliner }

func (p pipelinerAtOnce) Begin(context.Context, sql.TxOptions) (uow.Conn, error) {
	p.note("begin at once")
	return nil, errPlanned
}

func (p *pipeliner) Begin(ctx context.Context) (uow.Conn, error) {
	if p.beginning != nil || ctx.Err() != nil {
		return nil, errors.Join(p.beginning, ctx.Err())
	}
	p.note("begin")
	return &pipelinedConn{p: p}, nil
}

func (p *pipeliner) BeginQuery(ctx context.Context, query string, _ ...any) (uow.Conn, uow.Rows, error) {
	if p.beginning != nil || ctx.Err() != nil {
		return nil, nil, errors.Join(p.beginning, ctx.Err())
	}
	p.note("begin+" + query)
	return &pipelinedConn{p: p}, nil, p.query
}

type pipelinedConn struct{ p *pipeliner }

func (c *pipelinedConn) Native() any { return c }

func (c *pipelinedConn) Exec(_ context.Context, query string, _ ...any) (int64, error) {
	c.p.note(query[:min(len(query), len("SAVEPOINT"))])
	return 0, nil
}

func (c *pipelinedConn) Query(_ context.Context, query string, _ ...any) (uow.Rows, error) {
	c.p.note(query)
	return nil, c.p.query
}

func (c *pipelinedConn) Commit(context.Context) error   { c.p.note("commit"); return nil }
func (c *pipelinedConn) Rollback(context.Context) error { c.p.note("rollback"); return nil }

// stage simulates a store's first statement in a transaction.
func stage(ctx context.Context, work *uow.UnitOfWork) error {
	conn, err := work.Conn(ctx)
	if err == nil {
		_, err = conn.Query(ctx, "stage")
	}
	return err
}

func pipelined(p *pipeliner) *uow.UnitOfWork { return uow.New(pipelinerAtOnce{p}, dialect.Postgres) }

func TestH6_BeginTravelsWithTheFirstStatementOfAStore(t *testing.T) {
	for name, test := range map[string]struct {
		fn   func(ctx context.Context, work *uow.UnitOfWork) error
		want []string
	}{
		"statement first": {func(ctx context.Context, work *uow.UnitOfWork) error {
			err := errors.Join(stage(ctx, work), stage(ctx, work))
			_, wrong := uow.Tx[*pipelinedConn](ctx)
			return errors.Join(err, wrong)
		}, []string{"reserve", "begin+stage", "stage", "commit"}},
		"the handler's own first": {func(ctx context.Context, work *uow.UnitOfWork) error {
			tx, err := uow.Tx[*pipelinedConn](ctx)
			require.NotNil(t, tx)
			return errors.Join(err, stage(ctx, work))
		}, []string{"reserve", "begin", "stage", "commit"}},
		"another statement first": {func(ctx context.Context, work *uow.UnitOfWork) error {
			conn, err := work.Conn(ctx)
			require.NoError(t, err)
			_, err = conn.Exec(ctx, "DELETE")
			return errors.Join(err, stage(ctx, work))
		}, []string{"reserve", "begin", "DELETE", "stage", "commit"}},
		"nested first": {func(ctx context.Context, work *uow.UnitOfWork) error {
			return work.Do(ctx, func(ctx context.Context) error { return stage(ctx, work) })
		}, []string{"reserve", "begin", "SAVEPOINT", "stage", "RELEASE S", "commit"}},
		"for Join": {func(ctx context.Context, work *uow.UnitOfWork) error {
			conn, err := work.Conn(ctx)
			require.NotNil(t, conn.Native())
			return err
		}, []string{"reserve", "begin", "commit"}},
		"nothing": {func(context.Context, *uow.UnitOfWork) error { return nil }, []string{"reserve", "release"}},
		"error":   {func(context.Context, *uow.UnitOfWork) error { return errPlanned }, []string{"reserve", "release"}},
		"statement and error": {func(ctx context.Context, work *uow.UnitOfWork) error {
			return errors.Join(stage(ctx, work), errPlanned)
		}, []string{"reserve", "begin+stage", "rollback"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := &pipeliner{}
			work := pipelined(p)
			if err := work.Do(t.Context(), func(ctx context.Context) error { return test.fn(ctx, work) }); err != nil {
				require.ErrorIs(t, err, errPlanned)
			}
			require.Equal(t, test.want, p.asked)
		})
	}

	p := &pipeliner{}
	require.Panics(t, func() { _ = pipelined(p).Do(t.Context(), func(context.Context) error { panic("planned") }) })
	require.Equal(t, []string{"reserve", "release"}, p.asked)
}

// A19: Do reports a failed deferred BEGIN as a begin error, whichever call triggered it, and even if the callback
// swallows the error.
func TestA19_FailureToBeginIsDos(t *testing.T) {
	for name, fn := range map[string]func(ctx context.Context, work *uow.UnitOfWork) error{
		"by a statement": stage,
		"by the handler": func(ctx context.Context, _ *uow.UnitOfWork) error {
			tx, err := uow.Tx[*pipelinedConn](ctx)
			require.Nil(t, tx)
			return err
		},
		"by a nested one": func(ctx context.Context, work *uow.UnitOfWork) error {
			return work.Do(ctx, func(context.Context) error { t.Error("ran"); return nil })
		},
	} {
		for _, swallow := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				p := &pipeliner{beginning: driver.ErrBadConn}
				work := pipelined(p)
				var ended []bool
				err := work.Do(t.Context(), func(ctx context.Context) error {
					require.NoError(t, backend.Of(work).AfterEnd(ctx, func(committed bool) { ended = append(ended, committed) }))
					err := fn(ctx, work)
					require.ErrorIs(t, err, driver.ErrBadConn)
					require.ErrorIs(t, stage(ctx, work), driver.ErrBadConn, "it is not tried again")

					conn, _ := work.Conn(ctx)
					require.Nil(t, conn.Native())

					if swallow {
						return nil
					}

					return err
				})

				var op *uow.OpError
				require.ErrorAs(t, err, &op)
				require.Equal(t, "begin", op.Op)
				require.Equal(t, dialect.Infrastructure, work.Class(err))
				require.NotErrorIs(t, err, uow.ErrOutcomeUnknown)
				require.Equal(t, []bool{false}, ended)
				require.Equal(t, []string{"reserve"}, p.asked)
			})
		}
	}

	p := &pipeliner{reserving: driver.ErrBadConn}
	err := pipelined(p).Do(t.Context(), func(context.Context) error { t.Error("ran"); return nil })
	var op *uow.OpError
	require.ErrorAs(t, err, &op, "without a connection nothing runs")
	require.Equal(t, "begin", op.Op)

	p = &pipeliner{query: errPlanned}
	work := pipelined(p)
	err = work.Do(t.Context(), func(ctx context.Context) error { return stage(ctx, work) })
	require.Equal(t, errPlanned, err, "the statement's own error is no failure to begin")
	require.Equal(t, []string{"reserve", "begin+stage", "rollback"}, p.asked)
}

func TestA5_ContextOfAPartDoesNotDecideWhetherTheTransactionOpens(t *testing.T) {
	p := &pipeliner{}
	work := pipelined(p)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
		part, cancel := context.WithCancel(ctx)
		cancel()
		_, err := uow.Tx[*pipelinedConn](part)
		return err
	}))

	require.Equal(t, []string{"reserve", "begin", "commit"}, p.asked)

	ctx, cancel := context.WithCancel(t.Context())
	err := work.Do(ctx, func(ctx context.Context) error {
		cancel()
		return stage(ctx, work)
	})
	require.ErrorIs(t, err, context.Canceled)

	var op *uow.OpError
	require.NotErrorAs(t, err, &op, "it is the caller who gave up")
}

func TestA9_UnusedTransactionThatTheFunctionEnds(t *testing.T) {
	for _, end := range []func(uow.Conn) error{
		func(c uow.Conn) error { return c.Commit(context.Background()) },
		func(c uow.Conn) error { return c.Rollback(context.Background()) },
	} {
		p := &pipeliner{}
		work := pipelined(p)
		err := work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			require.NoError(t, err)
			require.NoError(t, end(conn))
			require.ErrorIs(t, stage(ctx, work), uow.ErrEnded)
			return nil
		})
		require.ErrorIs(t, err, uow.ErrEnded)
		require.Equal(t, []string{"reserve", "release"}, p.asked)
	}
}
