package groupcommit_test

import (
	"context"
	"errors"
	"io"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestIdleWriterWritesImmediatelyWithTheCallersContext(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		var want []transaction
		for i := range 2 * groupcommit.MaxRunning {
			id := strconv.Itoa(i)
			want = append(want, transaction{context: id, ids: []string{id}})

			require.NoError(t, <-f.write(id))
		}

		require.Equal(t, want, f.transactions)
	})
}

func TestWaitingWritesShareATransactionWithTheValuesOfTheirScope(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		unblock := f.block()
		a, b := f.write("a"), f.write("b")
		require.Empty(t, f.transactions)

		began := time.Now()
		unblock()

		require.NoError(t, errors.Join(<-a, <-b))
		require.Less(t, time.Since(began), groupcommit.MaxWait, "on the fake clock")
		require.Equal(t, []transaction{{context: "scope", ids: []string{"a", "b"}}}, f.transactions)
		require.Equal(t, []string{"a", "b"}, f.committed())
	})
}

func TestGroupOutlivesItsScope(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		scope, cancel := context.WithCancel(f.scope)
		f.scope = scope
		cancel()
		f.block()

		a, b := f.write("a"), f.write("b")

		require.NoError(t, errors.Join(<-a, <-b))
		require.Len(t, f.transactions, 1)
	})
}

func TestBlockedTransactionsDelayOtherWritesOnlyBriefly(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		f.block()
		a := f.write("a")

		time.Sleep(groupcommit.MaxWait)
		synctest.Wait()

		require.Equal(t, []string{"a"}, f.committed())
		require.NoError(t, <-a)
		require.Len(t, f.write("b"), 1, "a later write does not wait again")
	})
}

func TestWriteThatHasWaitedAloneKeepsItsContextAndFreesItsPlace(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		unblock := f.block()
		a := f.write("a")

		unblock()

		require.NoError(t, <-a)
		require.Equal(t, []transaction{{context: "a", ids: []string{"a"}}}, f.transactions)
		require.True(t, f.writer.IsIdle())
	})
}

func TestFullGroupBeginsWithoutWaiting(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		f.block()

		for i := range groupcommit.MaxSize {
			f.write(strconv.Itoa(i))
		}
		last := f.write("last")

		require.Len(t, f.committed(), groupcommit.MaxSize)
		require.NoError(t, <-last)
		require.Len(t, f.transactions, 2)
	})
}

func TestWritesThatCannotShareStayAlone(t *testing.T) {
	for name, start := range map[string]func(*fixture) <-chan error{
		"no scope": func(f *fixture) <-chan error {
			return f.start(named("own"), nil, groupcommit.Message{ID: "b"})
		},
		"other scope": func(f *fixture) <-chan error {
			return f.start(named("own"), named("other"), groupcommit.Message{ID: "b"})
		},
		"other consumer": func(f *fixture) <-chan error {
			return f.start(named("own"), f.scope, groupcommit.Message{Consumer: "other", ID: "b"})
		},
		"same message": func(f *fixture) <-chan error {
			return f.start(named("own"), f.scope, groupcommit.Message{ID: "a"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFixture(t, func(t *testing.T, f *fixture) {
				f.block()
				a, c := f.write("a"), f.write("c")

				require.NoError(t, <-start(f))
				require.NoError(t, errors.Join(<-a, <-c))

				require.Len(t, f.transactions, 2)
				require.Equal(t, "own", f.transactions[0].context)
				require.Equal(t, transaction{context: "scope", ids: []string{"a", "c"}}, f.transactions[1])
			})
		})
	}
}

func TestB4_WriteReturnsOnlyAfterTheCommit(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		mayCommit := make(chan struct{})
		f.onGroupCommit = func(ctx context.Context, conn uow.Conn) error {
			<-mayCommit
			return conn.Commit(ctx)
		}
		unblock := f.block()
		a, b := f.write("a"), f.write("b")

		unblock()
		time.Sleep(time.Second)
		require.Empty(t, a)

		close(mayCommit)
		require.NoError(t, errors.Join(<-a, <-b))
	})
}

func TestB4_BadRowFailsOnlyItsOwnWrite(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		unblock := f.block()

		a, bad, c := f.write("a"), f.write("bad"), f.write("c")

		require.NoError(t, errors.Join(<-a, <-c))
		require.ErrorIs(t, <-bad, errBadRow)
		require.Equal(t, []string{"a", "c"}, f.committed())

		unblock()
		require.True(t, f.writer.IsIdle())
	})
}

func TestPanicInAGroupIsRepeatedInTheCallersGoroutine(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		f.block()
		a := f.write("a")

		require.PanicsWithValue(t, errBadRow, func() {
			_ = f.writer.Write(t.Context(), f.scope, groupcommit.Message{ID: "panic"})
		})

		require.NoError(t, <-a)
		require.Equal(t, []string{"a"}, f.committed())
	})
}

func TestA8_CommitThatDoesNotReturnIsUncertain(t *testing.T) {
	for name, exit := range map[string]func(){"panic": func() { panic(errBadRow) }, "Goexit": runtime.Goexit} {
		t.Run(name, func(t *testing.T) {
			onFixture(t, func(t *testing.T, f *fixture) {
				f.onGroupCommit = func(ctx context.Context, conn uow.Conn) error {
					defer exit()
					return conn.Commit(ctx)
				}
				f.block()

				a, b := f.write("a"), f.write("b")

				require.True(t, dialect.Connection(<-a))
				require.True(t, dialect.Connection(<-b))
				require.Equal(t, []string{"a", "b"}, f.committed())
			})
		})
	}
}

func TestCanceledWriteStoresNothingAndFailsNoOther(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		f.block()
		ctx, cancel := context.WithCancel(t.Context())
		a := f.write("a")
		canceled := f.start(ctx, f.scope, groupcommit.Message{ID: "canceled"})

		cancel()

		require.NoError(t, <-a)
		require.ErrorIs(t, <-canceled, context.Canceled)
		require.Equal(t, []string{"a"}, f.committed())
	})
}

func TestCanceledWriteKeepsNoLaterOneFromSharing(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		f.block()
		ctx, cancel := context.WithCancel(t.Context())
		canceled := f.start(ctx, f.scope, groupcommit.Message{ID: "canceled"})
		cancel()
		synctest.Wait()

		a, b := f.write("a"), f.write("b")

		require.ErrorIs(t, <-canceled, context.Canceled)
		require.NoError(t, errors.Join(<-a, <-b))
		require.Equal(t, []transaction{{context: "scope", ids: []string{"a", "b"}}}, f.transactions)
	})
}

// serverError is an error of PostgreSQL, with its SQLSTATE.
type serverError string

func (e serverError) Error() string { return "SQLSTATE " + string(e) }

func (e serverError) SQLState() string { return string(e) }

func TestRejectedCommitIsRepeatedAlone(t *testing.T) {
	onFixture(t, func(t *testing.T, f *fixture) {
		const checkViolation = serverError("23514")
		f.onGroupCommit = func(ctx context.Context, conn uow.Conn) error {
			return errors.Join(checkViolation, conn.Rollback(ctx))
		}
		f.block()

		a, b := f.write("a"), f.write("b")

		require.NoError(t, errors.Join(<-a, <-b))
		require.Equal(t, []string{"a", "b"}, f.committed())
	})
}

func TestA8_UncertainCommitFailsAllWritesAndRepeatsNone(t *testing.T) {
	for name, cause := range map[string]error{
		"lost connection":   io.ErrUnexpectedEOF,
		"unknown error":     errors.New("the driver has failed"),
		"code and then EOF": errors.Join(serverError("XX000"), io.EOF),
	} {
		t.Run(name, func(t *testing.T) {
			onFixture(t, func(t *testing.T, f *fixture) {
				f.onGroupCommit = func(ctx context.Context, conn uow.Conn) error {
					return errors.Join(cause, conn.Commit(ctx))
				}
				f.block()

				a, b := f.write("a"), f.write("b")

				require.ErrorIs(t, <-a, cause)
				require.ErrorIs(t, <-b, cause)
				require.Equal(t, []string{"a", "b"}, f.committed())
			})
		})
	}
}

func TestA8_CancellationDuringTheCommit(t *testing.T) {
	// cancelDuring returns the results of two writes of a group, the second of which is canceled when commit begins.
	cancelDuring := func(f *fixture, commit func(context.Context, uow.Conn) error) (other, canceled error) {
		ctx, cancel := context.WithCancel(context.Background())
		f.onGroupCommit = func(ctx context.Context, conn uow.Conn) error {
			cancel()
			time.Sleep(time.Millisecond)
			return commit(ctx, conn)
		}
		f.block()

		a := f.write("a")
		b := f.start(ctx, f.scope, groupcommit.Message{ID: "b"})
		return <-a, <-b
	}

	t.Run("that succeeds", func(t *testing.T) {
		onFixture(t, func(t *testing.T, f *fixture) {
			other, canceled := cancelDuring(f, func(ctx context.Context, conn uow.Conn) error { return conn.Commit(ctx) })

			require.NoError(t, other)
			require.NoError(t, canceled)
			require.Equal(t, []string{"a", "b"}, f.committed())
		})
	})

	t.Run("that hangs", func(t *testing.T) {
		onFixture(t, func(t *testing.T, f *fixture) {
			other, _ := cancelDuring(f, func(ctx context.Context, conn uow.Conn) error {
				err := conn.Commit(ctx)
				<-ctx.Done()
				return errors.Join(err, ctx.Err())
			})

			require.True(t, dialect.Connection(other), "got %v", other)
			require.NotErrorIs(t, other, context.Canceled)
			require.Equal(t, []string{"a", "b"}, f.committed())
		})
	})
}
