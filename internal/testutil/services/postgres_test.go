//go:build extended

package services

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestStopLeavesNoProcessOrData(t *testing.T) {
	if strings.Contains(os.Getenv(ExternalVariable), postgres.name) {
		t.Skip("the run uses a Postgres of yours, and this test must start one")
	}
	if os.Getenv(postgres.control) == "" {
		testutil.MissingServer(t, "needs to start Postgres: run `make test TIER=extended`")
	}

	running, err := Start(t.Context(), Options{Only: []string{"postgres"}, Private: true})
	require.NoError(t, err)
	leader := running.Server("postgres").running[0].cmd.Process
	dir := running.dir.path

	require.NoError(t, running.Stop())
	assert.False(t, groupAlive(leader))
	assert.NoDirExists(t, dir)
}
