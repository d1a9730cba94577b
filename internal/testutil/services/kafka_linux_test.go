//go:build extended

package services

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKafkaStartsOnlyOnRequest(t *testing.T) {
	chosen, err := choose(nil)
	require.NoError(t, err)
	assert.NotContains(t, names(chosen), kafka.name)
}

func TestKafkaJarsAreFoundInADistribution(t *testing.T) {
	root := t.TempDir()
	bin := fakePrograms(t, filepath.Join(root, "bin"), "")
	libs := fakePrograms(t, filepath.Join(root, "libs"), "", "kafka-clients-4.0.0.jar")
	t.Setenv(KafkaBinVariable, root)

	_, err := KafkaClassPath(t.Context())
	require.ErrorContains(t, err, KafkaBinVariable+"="+root+": no kafka_2.*.jar")

	fakePrograms(t, libs, "", "kafka_2.13-4.0.0.jar")

	for _, dir := range []string{root, bin, libs} {
		t.Setenv(KafkaBinVariable, dir)
		classPath, err := KafkaClassPath(t.Context())
		require.NoError(t, err)
		assert.Equal(t, filepath.Join(libs, "*"), classPath)
	}
}

func TestKafkaIsDownloadedOnceAndWhole(t *testing.T) {
	cache, err := os.MkdirTemp("/tmp", "cache") // other users cannot enter t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(cache) })

	require.NoError(t, os.Chmod(cache, 0o755))
	t.Setenv(CacheVariable, cache)

	install := func(path string) (string, error) {
		t.Setenv("PATH", path)
		return InstallKafka(t.Context(), io.Discard, "4.0.0")
	}

	maven := func(exit string) string {
		return fakePrograms(t, t.TempDir(), "mkdir jars && touch jars/kafka_2.13-4.0.0.jar; echo the reason; exit "+exit, "mvn") + ":" + systemPath
	}

	_, err = install(maven("1"))
	require.ErrorContains(t, err, "the reason")

	_, err = install(t.TempDir())
	require.ErrorContains(t, err, "mvn is not on PATH")

	for _, path := range []string{maven("0"), t.TempDir()} {
		jars, err := install(path)
		require.NoError(t, err)
		assert.Equal(t, filepath.Join(cache, "kafka-4.0.0"), jars)
	}

	_, err = InstallKafka(t.Context(), io.Discard, "4.0")
	assert.ErrorContains(t, err, "set "+kafkaVersionVariable+" to a version such as "+NewestKafka)
}

func TestKafkaWithoutJavaNamesThePackage(t *testing.T) {
	cleanEnvironment(t)
	t.Setenv("JAVA_HOME", "")
	t.Setenv(KafkaBinVariable, fakePrograms(t, t.TempDir(), "", "kafka_2.13-4.0.0.jar"))
	_, err := Start(t.Context(), Options{Only: []string{kafka.name}, Private: true})
	assert.ErrorContains(t, err, "install default-jdk-headless")
}

func TestKafkaContainerHasTheDefaultVersion(t *testing.T) {
	assert.Contains(t, string(composeFile), "apache/kafka:${"+kafkaVersionVariable+":-"+NewestKafka+"}")
}
