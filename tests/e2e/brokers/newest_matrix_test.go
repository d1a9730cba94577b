//go:build matrix

package brokers

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/components/metrics"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	traits "github.com/watermill-inbox/watermill-inbox/internal/broker"
	public "github.com/watermill-inbox/watermill-inbox/transport"
)

// probeTests lists the tests that run the probes of package introspect on real types, by package.
var probeTests = map[string][]string{
	"./inbox":  {"TestA16_HandlerWithoutJoinerKeepsEveryWrite"},
	"./outbox": {"TestA27_PublisherWithAnotherTopologyFailsStartup"},
	"./brokers": {
		"TestUnsafePublishersCauseWarnings", "TestUnsafeSubscribersCauseWarnings",
		"TestDocumentedSetupsStartUnderStrict", "TestB12_KafkaRetryKeepsTheContextValues",
		"TestAWSMessageThatMayArriveIsRejectedOnlyUnderStrict", "TestParallelSubscribesToPubSubOnce", "TestFailingMessagesDoNotBlockACloudQueue",
		"TestAWSMessageArrivesUnchangedOrIsRejected", "TestMetricsDecoratorKeepsAStatement",
	},
	"./health":           {"TestA19_OnlyConnectionIsHalfOpen", "TestA19_CancellationInterruptsAHalfOpenConnection"},
	"./mysql":            {"TestA5_HandlerThatSwallowsADeadlock"},
	"./wakeup":           {"TestC14_CommitsWakeOtherProcessesAcrossAReconnect", "TestC14_BorrowedPgxPoolIsNotStarved", "TestStrictRouterListensAndHandlesAMessage"},
	library + "/dialect": {"TestA7_A19_ClassesOfSQLite"},
	library + "/uow/pgxuow": {
		"TestC14_EveryDriverCanListen", "TestA8_D5_CommitOverASilentConnection", "TestA8_CommitUsesACustomContextWatcherHandler",
		"TestCommit", "TestConnectionsOutsideThePoolUseItsOptions", "TestPingBypassesAnExhaustedPool", "TestListenerBypassesTheApplicationsNotificationHandler",
		"TestBorrowedConnectionDoesNotListen", "TestCancellationDuringCommit", "TestHalfOpenConnectionIsClosed",
	},
}

const library = "github.com/watermill-inbox/watermill-inbox"

// upgradedModules lists Watermill's modules and the database drivers.
var upgradedModules = []string{
	"github.com/ThreeDotsLabs/...", "github.com/jackc/pgx/v5", "github.com/lib/pq", "github.com/go-sql-driver/mysql", "modernc.org/sqlite",
}

// Users choose their own versions, so the probes must also work with releases newer than those in go.mod.
func TestProbesReadTheNewestWatermillModules(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join("..", name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}

	run := func(t *testing.T, command string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", append([]string{command, "-modfile=" + filepath.Join(dir, "go.mod")}, args...)...)
		var stderr strings.Builder
		cmd.Env = append(os.Environ(), "GOWORK=off")
		cmd.Dir = ".."
		cmd.Stderr = &stderr

		out, err := cmd.Output()
		if module, ok := strings.CutSuffix(args[0], "@upgrade"); ok && err != nil && strings.Contains(stderr.String(), path.Base(module)+"/@v/list: 403") {
			t.Skip("the module proxy does not list the releases of " + module + ", so only its version in go.mod is tested")
		}

		require.NoError(t, err, "%s\n%s%s", cmd, out, &stderr)
		return string(out)
	}

	upgraded := 0
	for module := range strings.FieldsSeq(run(t, "list", append([]string{"-m", "-f={{.Path}}"}, upgradedModules...)...)) {
		t.Run(module, func(t *testing.T) { run(t, "get", module+"@upgrade"); upgraded++ })
	}

	require.Positive(t, upgraded, "the module proxy lists no releases")
	t.Log(run(t, "list", append([]string{"-mod=mod", "-m"}, upgradedModules...)...))

	for pkg, names := range probeTests {
		out := run(t, "test", "-mod=mod", "-tags=extended,release,matrix", "-vet=off", "-count=1", "-v", "-run=^("+strings.Join(names, "|")+")$", pkg)
		for _, name := range names {
			require.Contains(t, out, "--- PASS: "+name+" ")
		}
	}
}

type unorderedSubscriber struct{ message.Subscriber }

func (unorderedSubscriber) TransportProperties(string) public.Properties {
	return public.Properties{Ordering: public.Unordered}
}

func TestMetricsDecoratorKeepsAStatement(t *testing.T) {
	measured, err := metrics.NewPrometheusMetricsBuilder(prometheus.NewRegistry(), "", "").DecorateSubscriber(unorderedSubscriber{})
	require.NoError(t, err)
	require.Equal(t, traits.Unordered, traits.Inspect("orders", 0, measured).Ordering)
}
