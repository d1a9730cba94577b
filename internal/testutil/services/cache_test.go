//go:build extended

package services

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCacheMustBeOpenToTheServers(t *testing.T) {
	private, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.Chmod(private, 0o700))
	assert.ErrorContains(t, openToOthers(private), "cannot enter "+private)
}
