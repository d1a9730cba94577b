//go:build extended

package services

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBrokenBinariesAbortTheOtherServers(t *testing.T) {
	cleanEnvironment(t)
	dir, err := newDirectory() // unlike t.TempDir, accessible to the server's user
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, dir.remove()) })

	t.Setenv(postgres.binaries.variable, fakePrograms(t, dir.path, "exit 1", "initdb", "postgres", "pg_ctl"))

	// PgBouncer falls back to installed binaries when its image is unavailable, and never answers without Postgres.
	fakePrograms(t, dir.path, "exec sleep 1000", "pgbouncer")
	t.Setenv("PATH", fakePrograms(t, dir.path, `case "$*" in *create*) echo no image; exit 1;; esac; echo 28.0.0`, "docker"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var log strings.Builder
	_, err = Start(ctx, Options{Only: []string{"pgbouncer"}, Log: &log})
	require.ErrorContains(t, err, postgres.binaries.variable)

	require.NoError(t, ctx.Err())
	assert.Regexp(t, `pgbouncer from a container\nservices: will start pgbouncer from /.*no image`, log.String())
}
