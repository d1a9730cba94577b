//go:build extended

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSecondRunDecides(t *testing.T) {
	const flaky = "./testdata/flaky"

	t.Setenv("FLAKY_TEST", "fail")
	output, err := exec.CommandContext(t.Context(), "go", "test", "-json", "-vet=off", flaky).Output()
	require.Error(t, err)
	events := filepath.Join(t.TempDir(), "events.json")
	require.NoError(t, os.WriteFile(events, output, 0o600))

	t.Run("pass", func(t *testing.T) {
		t.Setenv("FLAKY_TEST", "pass")

		var out strings.Builder
		require.NoError(t, rerunFailures(&out, events, nil, []string{"-vet=off"}))
		assert.Regexp(t, `FLAKY: \S+/flaky TestFlaky passed only when it ran again`, out.String())
	})

	for _, second := range []string{"fail", "skip"} {
		t.Run(second, func(t *testing.T) {
			t.Setenv("FLAKY_TEST", second)

			var out strings.Builder
			assert.ErrorContains(t, rerunFailures(&out, events, nil, []string{"-vet=off"}), "TestFlaky did not pass the second time either")
			assert.NotContains(t, out.String(), "FLAKY")
		})
	}
}
