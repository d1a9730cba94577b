package repository

import (
	"archive/zip"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// make api reads the whole workspace, so it would accept a package that moved to another module.
func TestReleasedPackagesStayInTheLibraryModule(t *testing.T) {
	releases, err := filepath.Glob(root + "/tests/compat/testdata/api-*.zip")
	require.NoError(t, err)

	checked := 0
	for _, release := range releases {
		archive, err := zip.OpenReader(release)
		require.NoError(t, err)

		for _, file := range archive.File {
			dir, isPackage := strings.CutPrefix(strings.TrimSuffix(file.Name, ".x"), library)
			for ; isPackage && dir != "."; dir = path.Dir(dir) {
				assert.NoFileExists(t, filepath.Join(root, dir, "go.mod"), "%s lists %s", release, file.Name)
				checked++
			}
		}

		require.NoError(t, archive.Close())
	}

	require.Positive(t, checked)
}
