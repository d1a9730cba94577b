package introspect_test

import (
	"sort"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// sort.Search stands for a middleware: it calls its function from a file of another package.
var middlewareFile = introspect.SourceFile(sort.Search)

func throughMiddleware(fn func()) {
	sort.Search(1, func(int) bool {
		fn()
		return true
	})
}

func throughGoroutine(fn func()) {
	var running sync.WaitGroup
	running.Go(fn)
	running.Wait()
}

func TestFilesInRunEndAtTheRun(t *testing.T) {
	var files []string
	var inRun bool
	read := func() { files, inRun = introspect.FilesInRun() }

	introspect.CallInRun(func() { throughMiddleware(read) })
	require.True(t, inRun)
	require.Contains(t, files, middlewareFile)

	throughMiddleware(func() { introspect.CallInRun(read) })
	require.True(t, inRun)
	require.NotContains(t, files, middlewareFile)

	introspect.CallInRun(func() { throughGoroutine(read) })
	require.False(t, inRun)
}

func TestFilesInParentRunFollowTheAncestors(t *testing.T) {
	var files []string
	read := func() {
		throughGoroutine(func() {
			throughGoroutine(func() { files = introspect.FilesInParentRun() })
		})
	}

	introspect.CallInRun(func() { throughMiddleware(read) })
	assert.Contains(t, files, middlewareFile)

	throughMiddleware(func() { introspect.CallInRun(read) })
	assert.NotEmpty(t, files)
	assert.NotContains(t, files, middlewareFile)

	throughMiddleware(read)
	assert.Empty(t, files, "no ancestor is in a run")
}
