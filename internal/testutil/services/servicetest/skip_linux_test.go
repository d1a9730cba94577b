//go:build extended

package servicetest_test

import (
	"crypto/rand"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func TestPlainGoTestReportsSkipsOnce(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags=extended", "-vet=off", "-count=1", "-run", "Database", ".")
	cmd.Env = append(os.Environ(), "GOWORK=", services.PostgresVariable+"=", testutil.RequireServersVariable+"=")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	const notice = "skip\tsome tests of servicetest: WATERMILL_INBOX_POSTGRES_DSN is not set; `make test` starts the server\n"
	require.Equal(t, 1, strings.Count(string(out), notice), "%s", out)
}

// goTest runs TestAddressIsAURL as a tier would, with the given address and version of RabbitMQ.
func goTest(t *testing.T, address, version string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags=extended", "-vet=off", "-run", "^TestAddressIsAURL$", ".")
	cmd.Env = append(os.Environ(), "GOWORK=", testutil.RequireServersVariable+"=1")
	cmd.Env = append(cmd.Env, services.HideAddresses([]string{services.AMQPVariable + "=" + address}, version)...)

	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestCacheComparesTheVersionOfAServerButNotItsAddress(t *testing.T) {
	version := "rabbitmq " + rand.Text() // no earlier run has cached this version
	isCached := func(address, version string) bool {
		out, err := goTest(t, address, version)
		require.NoError(t, err, out)
		return strings.Contains(out, "(cached)")
	}

	require.False(t, isCached("amqp://127.0.0.1:1", version), "the first run")
	require.True(t, isCached("amqp://127.0.0.1:2", version), "another address")
	require.False(t, isCached("amqp://127.0.0.1:2", version+".1"), "another version")
}

func TestMissingServerFailsATier(t *testing.T) {
	out, err := goTest(t, "", "rabbitmq 4")

	require.Error(t, err)
	require.Contains(t, out, "WATERMILL_INBOX_AMQP_URL is not set")
}
