//go:build extended

package repository

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A pseudo-version names a commit, which no longer exists after a squash or rebase.
func TestNoModulePinsACommit(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join("../../..", name))
		require.NoError(t, err)
		return string(text)
	}

	files := []string{"go.work"}
	for _, use := range regexp.MustCompile(`(?m)^(?:use)?\s+(\.\S*)`).FindAllStringSubmatch(read("go.work"), -1) {
		files = append(files, filepath.Join(use[1], "go.mod"))
	}

	require.Contains(t, files, "cmd/watermill-inbox/go.mod")

	pin := regexp.MustCompile(`github\.com/watermill-inbox/\S+\s+v\S+\d{14}-[0-9a-f]{12}`)
	for _, file := range files {
		assert.Empty(t, pin.FindString(read(file)), `%s pins a commit of this repository; see "Modules" in CONTRIBUTING.md`, file)
	}
}
