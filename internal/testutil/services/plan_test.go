//go:build extended

package services

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// cleanEnvironment hides the caller's servers, binary directories and Docker.
func cleanEnvironment(t *testing.T) {
	t.Helper()
	t.Setenv("PATH", t.TempDir())
	for _, k := range kinds {
		t.Setenv(k.variable, "")
		t.Setenv(k.binaries.variable, "")
	}
}

// fakePrograms writes a shell script under each name and returns dir.
func fakePrograms(t *testing.T, dir, script string, programs ...string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o755))
	for _, name := range programs {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	return dir
}

func TestWrongBinaryDirectoryIsRefused(t *testing.T) {
	for _, k := range kinds {
		cleanEnvironment(t)

		for bin, want := range map[string]string{t.TempDir(): "no executable", "/nonexistent": "no executable", "bin": "relative path"} {
			t.Setenv(k.binaries.variable, bin)
			for _, private := range []bool{false, true} {
				_, err := Start(t.Context(), Options{Only: []string{k.name}, Private: private})
				require.ErrorContains(t, err, k.binaries.variable+"="+bin)
				require.ErrorContains(t, err, want)
			}
		}
	}
}

func TestMissingTemporaryDirectoryNamesTheVariable(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	_, err := newDirectory()
	require.ErrorContains(t, err, "set TMPDIR to a writable directory")
}

func TestSearchPrefersNewestDebianVersionThenPath(t *testing.T) {
	root := t.TempDir()
	b := binaries{debian: root + "/*/bin", check: hasPrograms("server", "tool")}
	incomplete := fakePrograms(t, root+"/17/bin", "", "tool")
	t.Setenv("PATH", incomplete)
	assert.Empty(t, b.installed())

	onPath := fakePrograms(t, t.TempDir(), "", "server", "tool")
	t.Setenv("PATH", incomplete+":"+onPath)
	assert.Equal(t, onPath, b.installed())

	for _, version := range []string{"9.6", "12", "15"} {
		bin := fakePrograms(t, filepath.Join(root, version, "bin"), "", "server", "tool")
		assert.Equal(t, bin, b.installed())
	}
}

func TestPlanNamesEachSourceAndPrefersSelectedBinariesToDocker(t *testing.T) {
	cleanEnvironment(t)
	bin := fakePrograms(t, t.TempDir(), "echo 28.0.0", "docker", "mysqld")
	t.Setenv("PATH", bin)
	t.Setenv(mariadb.binaries.variable, bin)
	t.Setenv(PostgresVariable, "postgres://me:secret@127.0.0.1:1/")
	var log strings.Builder
	options := Options{Log: &log}
	p, err := newPlan([]kind{postgres, redis, mariadb}, options)
	require.NoError(t, err)

	require.NoError(t, p.resolve(t.Context(), options))
	assert.Equal(t, "services: will use postgres from WATERMILL_INBOX_POSTGRES_DSN, start redis from a container, "+
		"start mariadb from "+bin+"\n", log.String())
}

func TestMissingErrorListsOnlyMissingPackages(t *testing.T) {
	t.Setenv("PATH", fakePrograms(t, t.TempDir(), "", "pgbouncer"))
	p := plan{postgres, rabbitmq, pgbouncer}
	for i := range p {
		p[i].binaries.debian = "/nonexistent"
	}

	sudo := "sudo "
	if os.Geteuid() == 0 {
		sudo = ""
	}

	for _, install := range []bool{false, true} { // PATH has no apt-get
		require.EqualError(t, p.resolve(t.Context(), Options{Install: install}),
			"services: not installed: postgres, rabbitmq. On Debian or Ubuntu, run:\n\t"+
				sudo+"apt-get update && "+sudo+"apt-get install postgresql rabbitmq-server\n"+
				"Or start Docker with its compose plugin, select binaries with WATERMILL_INBOX_POSTGRES_BIN and WATERMILL_INBOX_RABBITMQ_BIN, "+
				"or name running servers in WATERMILL_INBOX_POSTGRES_DSN and WATERMILL_INBOX_AMQP_URL")
	}
}

func TestMariaDBNeedsItsInstaller(t *testing.T) {
	root := t.TempDir()
	bin := fakePrograms(t, root+"/sbin", "", "mariadbd", "mysqld")
	require.ErrorContains(t, checkMySQL(bin), "mariadb-install-db")
	fakePrograms(t, root+"/bin", "", "mariadb-install-db")
	require.NoError(t, checkMySQL(bin))
}
