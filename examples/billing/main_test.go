package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func TestDemoPrintsTheOutputInTheReadme(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var out strings.Builder
	require.NoError(t, run(ctx, &out))

	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	require.Contains(t, string(readme), "$ go run ./examples/billing\n"+out.String()+"```")
}
