package main

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) {
	// The test of kills starts this binary again, as a replica.
	if len(os.Args) == 4 && os.Args[1] == replicaArgument {
		log.Fatal(runReplica(os.Args[2], os.Args[3]))
	}
	servicetest.VerifyTestMain(m)
}

func TestDemoPrintsTheOutputInTheReadme(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var out strings.Builder
	require.NoError(t, run(ctx, &out))

	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	require.Contains(t, string(readme), "$ go run ./examples/billing\n"+out.String()+"```")
}
