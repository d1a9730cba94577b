//go:build release

// Package release tests .ci/release, which tags and pushes the published modules.
package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/repository"
)

const library = "github.com/watermill-inbox/watermill-inbox"

// checkout is a clone with a remote repository of its own.
type checkout struct {
	t           *testing.T
	dir, remote string
}

func TestRelease(t *testing.T) {
	testutil.Extended(t)
	snapshot := repository.New(t, "../../..")
	for name, test := range map[string]func(*testing.T, checkout){
		"TagsPublishedModules":       tagsPublishedModules,
		"RejectedPushChangesNothing": rejectedPushChangesNothing,
		"InterruptChangesNothing":    interruptChangesNothing,
	} {
		t.Run(name, func(t *testing.T) {
			remote := repository.Clone(t, snapshot, "--bare")
			test(t, checkout{t, repository.Clone(t, remote), remote})
		})
	}
}

func (c checkout) run(name string, args ...string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), name, args...)
	cmd.Dir = c.dir
	cmd.Env = repository.Environ()
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c checkout) ok(name string, args ...string) string {
	c.t.Helper()
	out, err := c.run(name, args...)
	require.NoError(c.t, err, "%s %v: %s", name, args, out)
	return out
}

func tagsPublishedModules(t *testing.T, c checkout) {
	before := c.ok("git", "rev-parse", "HEAD")
	c.ok(".ci/release", "v0.9999.0")

	commit := c.ok("git", "rev-parse", "HEAD^")
	assert.Equal(t, before, c.ok("git", "rev-parse", commit+"^"))
	assert.Equal(t, c.ok("git", "rev-parse", "HEAD"), c.ok("git", "--git-dir", c.remote, "rev-parse", "main"))
	var tags []string
	for _, prefix := range []string{"", "cmd/watermill-inbox/", "router/kafka/", "router/rabbitmq/amqpv3/", "uow/wmsqlv4/"} {
		tag := prefix + "v0.9999.0"
		tags = append(tags, tag)
		assert.Equal(t, commit, c.ok("git", "--git-dir", c.remote, "rev-parse", "refs/tags/"+tag), tag)
		if prefix != "" {
			assert.Contains(t, c.ok("git", "show", tag+":"+prefix+"go.mod"), library+" v0.9999.0", tag)
		}
	}
	assert.ElementsMatch(t, tags, strings.Fields(c.ok("git", "--git-dir", c.remote, "tag")))
	assert.Contains(t, c.ok("git", "show", commit+":CHANGELOG.md"), "## [Unreleased]\n\n## [0.9999.0] - ")
	assert.Equal(t, "CHANGELOG.md", c.ok("git", "diff", "--name-only", before, "HEAD"), "main must not depend on the tags")

	for version, fault := range map[string]string{
		"v0.9999.0": "already", "0.1.0": "such as v1.2.3", "v2.0.0": "another path", "": "such as v1.2.3",
		"v0.01.2": "such as", "v1.2.3-01": "such as", "v1.2.3-rc.": "such as", "v1.2.3-a..b": "such as",
	} {
		out, err := c.run(".ci/release", version)
		assert.Error(t, err, version)
		assert.Contains(t, out, fault, version)
	}
	c.ok("git", "checkout", "--quiet", "-b", "feature")
	out, err := c.run(".ci/release", "v0.9999.1-rc.1")
	assert.Error(t, err)
	assert.Contains(t, out, "the branch is feature")

	// The tagged commit is tidy, and its workspace uses the local library for the new version.
	c.ok("git", "checkout", "--quiet", "v0.9999.0")
	c.ok("go", "list", "work")
	c.ok(".ci/tidy", "-diff")
}

func rejectedPushChangesNothing(t *testing.T, c checkout) {
	before := c.ok("git", "rev-parse", "HEAD")
	require.NoError(t, os.WriteFile(filepath.Join(c.remote, "hooks", "pre-receive"), []byte("#!/bin/sh\nexit 1\n"), 0o700))
	out, err := c.run(".ci/release", "v0.9999.0")
	assert.Error(t, err)
	assert.Contains(t, out, "nothing was released")
	assert.Equal(t, before, c.ok("git", "rev-parse", "HEAD"))
	assert.Empty(t, c.ok("git", "status", "--porcelain"))

	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "new"), nil, 0o600))
	out, err = c.run(".ci/release", "v0.9999.0")
	assert.Error(t, err)
	assert.Contains(t, out, "commit them first")
}

// The test signals the whole process group, as Ctrl-C does in a terminal.
func interruptChangesNothing(t *testing.T, c checkout) {
	before := c.ok("git", "rev-parse", "HEAD")
	begun := filepath.Join(c.remote, "begun")
	hook := "#!/bin/sh\ntouch " + begun + "\nwhile :; do sleep 0.1; done\n"
	require.NoError(t, os.WriteFile(filepath.Join(c.remote, "hooks", "pre-receive"), []byte(hook), 0o700))

	release := exec.Command(".ci/release", "v0.9999.0")
	release.Env = repository.Environ()
	release.Dir = c.dir
	release.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	require.NoError(t, release.Start())
	testutil.EventuallyNoError(t, "the start of the push", func() error {
		_, err := os.Stat(begun)
		return err
	})

	require.NoError(t, syscall.Kill(-release.Process.Pid, syscall.SIGINT))
	require.Error(t, release.Wait())
	assert.Equal(t, before, c.ok("git", "rev-parse", "HEAD"))
	assert.Empty(t, c.ok("git", "status", "--porcelain"))
	assert.Equal(t, before, c.ok("git", "--git-dir", c.remote, "rev-parse", "main"))
}
