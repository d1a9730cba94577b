package services

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStopLeavesNoProcessOrData(t *testing.T) {
	if os.Getenv(postgres.control) == "" || strings.Contains(os.Getenv(ExternalVariable), postgres.name) {
		t.Skip("needs to start Postgres: run `make test`")
	}

	running, err := Start(t.Context(), Options{Only: []string{"postgres"}, Private: true})
	require.NoError(t, err)
	leader := running.Server("postgres").running[0].cmd.Process
	dir := running.dir.path

	require.NoError(t, running.Stop())
	assert.False(t, groupAlive(leader))
	assert.NoDirExists(t, dir)
}
