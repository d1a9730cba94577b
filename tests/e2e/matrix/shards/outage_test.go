//go:build matrix

package shards

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestOneShardIsStoppedForAMinute(t *testing.T) {
	shardB := servicetest.PrivatePostgres(t)
	cluster := servicetest.RabbitMQCluster(t, services.RabbitMQOptions{Nodes: 3})
	d := deploy(t, cluster, servicetest.PostgresDSN(t), shardB.URL, "acme=a", "globex=b")
	first := d.startReplica(t, "a", "b")
	second := d.startReplica(t, "a", "b")
	stopProducing := d.produce(t, "acme", "globex")
	d.awaitCharged(t, "a", "acme")
	d.awaitCharged(t, "b", "globex")

	// keepsWorking requires shard a to catch up with the producer every second, while b is down.
	keepsWorking := func(phase string, duration time.Duration) {
		before := count(t, d.dbs["a"], "charges")
		slowest := time.Duration(0)
		for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Second) {
			began := time.Now()
			d.awaitCharged(t, "a", "acme")
			slowest = max(slowest, time.Since(began))
		}
		charged := count(t, d.dbs["a"], "charges") - before
		t.Logf("%s: shard a charged %d orders, with a lag of at most %s", phase, charged, slowest.Round(time.Millisecond))
		require.Positive(t, charged)
		require.Error(t, d.dbs["b"].PingContext(t.Context()))
	}
	restartB := func() {
		require.NoError(t, shardB.Start(t.Context()))
		began := time.Now()
		d.awaitCharged(t, "b", "globex")
		t.Logf("shard b caught up in %s", time.Since(began).Round(time.Millisecond))
	}

	require.NoError(t, shardB.Kill())
	keepsWorking("two replicas", 30*time.Second)
	second.kill()
	keepsWorking("after one replica was killed", 30*time.Second)
	restartB()
	require.NotContains(t, first.output(t), "router stopped", "a running router waits for its database")

	require.NoError(t, shardB.Stop())
	first.stop(t)
	late := d.startReplica(t, "a", "b")
	keepsWorking("the only replica started during a second outage", 10*time.Second)
	require.Contains(t, late.output(t), "router stopped router=b")
	require.NotContains(t, late.output(t), "router stopped router=a")
	restartB()

	stopProducing()
	d.verify(t, map[string]string{"acme": "a", "globex": "b"})
	late.stop(t)
}

func TestDemo(t *testing.T) {
	demo := exec.Command(buildExample(t), "-outage", "4s")
	out, err := demo.CombinedOutput()
	t.Logf("%s", out)
	require.NoError(t, err)
	require.Contains(t, string(out), "b=unavailable")
	require.Regexp(t, `orders=[1-9]\d* double=0 lost=0\n$`, string(out))

	_, log, _ := strings.Cut(string(out), "log to ")
	log, _, _ = strings.Cut(log, ". ")
	require.NoError(t, os.Remove(log))
}
