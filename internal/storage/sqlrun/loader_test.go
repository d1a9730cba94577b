package sqlrun_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

func TestLoaderReportsTheErrorOfAnyFile(t *testing.T) {
	files := sqlrun.NewLoader(newWork(t))
	require.NoError(t, files.Err())

	unusable := files.Load("missing.sql")
	usable := files.Load(file)

	require.ErrorContains(t, unusable.Err(), "missing.sql")
	require.NoError(t, usable.Err())
	require.ErrorContains(t, files.Err(), "missing.sql")
}

func TestRunnerRejectsAStatementOfAnotherFile(t *testing.T) {
	const want = `the statement "read_clock" is not in the component's SQL files`

	files := sqlrun.NewLoader(newWork(t))
	require.True(t, files.Load("purge.sql").Has("read_clock"))
	db := files.Load(file)

	_, err := db.ExecInNewTx(t.Context(), "read_clock")
	require.ErrorContains(t, err, want)

	err = db.InReadTx(t.Context(), func(ctx context.Context) error { return db.Run(ctx, "read_clock") })
	require.ErrorContains(t, err, want)

	_, err = db.RowWithoutTx(t.Context(), "read_clock", nil, new(int64))
	require.ErrorContains(t, err, want)
}
