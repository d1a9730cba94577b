//go:build release

// Package install tests the installation of the library and the CLI from outside the workspace.
package install

import (
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/repository"
)

const (
	library = "github.com/watermill-inbox/watermill-inbox"
	root    = "../../.."
	release = "v0.9999.0"
)

var adapters = []string{library + "/router/kafka", library + "/router/rabbitmq/amqpv3", library + "/uow/wmsqlv4"}

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// TestInstall installs from a one-commit repository of the working tree: from a clone, and with go get
// before and after the first release.
// Run it with -count=1: the test result cache does not see the files that git reads.
func TestInstall(t *testing.T) {
	testutil.Extended(t)
	remote := repository.New(t, root)
	t.Run("Clone", func(t *testing.T) { installFromClone(t, remote) })

	t.Run("Untagged", func(t *testing.T) {
		commit := repository.Run(t, remote, "git", "rev-parse", "main")
		from := source{environ(t, remote), "main", `v0\.0\.0-\d{14}-` + commit[:12]}
		t.Run("CommandLineInstalls", from.commandLineInstalls)
		t.Run("GetRaisesOnlyWhatIsLinked", from.getRaisesOnlyWhatIsLinked)
		t.Run("AdaptersAddTheLibrary", from.adaptersAddTheLibrary)
	})

	t.Run("Released", func(t *testing.T) {
		repository.Run(t, repository.Clone(t, remote), ".ci/release", release)
		// A newer library shows that the modules get the version they require, not the latest.
		repository.Run(t, remote, "git", "tag", "v0.9999.1", "main")
		from := source{environ(t, remote), release, regexp.QuoteMeta(release)}
		t.Run("CommandLineInstalls", from.commandLineInstalls)
		t.Run("READMEsProgramRuns", from.readmeProgramRuns)
		t.Run("AdaptersAndConformanceSuiteRun", from.adaptersAndConformanceSuiteRun)
	})
}

// source is a version of the modules in a test repository.
type source struct {
	env      []string
	version  string // the query after "@"
	resolved string // a regular expression for the version that the query must select
}

// environ returns an environment in which the go command fetches the library from remote.
func environ(t *testing.T, remote string) []string {
	config := filepath.Join(t.TempDir(), "gitconfig")
	repository.Run(t, remote, "git", "config", "--file", config, "url.file://"+remote+".insteadOf", "https://"+library)

	private := path.Dir(library)
	return slices.Concat(repository.Environ(), moduleCache(t), []string{
		"GIT_CONFIG_GLOBAL=" + config, "GOWORK=off",
		// Dependencies get the flags of the release tier, so that they share its builds. Each version of the library is
		// compiled again, which is faster without inlining.
		"GOFLAGS=-buildvcs=false -trimpath -gcflags=all=-dwarf=false '-ldflags=-s -w' '-gcflags=" + library + "/...=-dwarf=false -l'",
		"GONOPROXY=" + private, "GONOSUMDB=" + private, "GOVCS=" + private + ":git",
	})
}

// service is a module outside of the checkout.
type service struct {
	source
	t   *testing.T
	dir string
}

func (from source) newService(t *testing.T, require ...string) service {
	s := service{from, t, t.TempDir()}
	s.env = append(slices.Clip(s.env), "GOBIN="+s.dir)
	s.run("go", "mod", "init", "example.com/service")
	for _, module := range require {
		s.run("go", "mod", "edit", "-require="+module)
	}
	return s
}

// getAdapters adds the adapter modules, and checks that they bring the same version of the library.
func (s service) getAdapters() {
	args := []string{"get"}
	for _, module := range adapters {
		args = append(args, module+"@"+s.version)
	}

	s.run("go", args...)
	versions := s.requirements()
	for _, module := range append([]string{library}, adapters...) {
		assert.Regexp(s.t, "^"+s.resolved+"$", versions[module], module)
	}
}

func (s service) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), name, args...)
	cmd.Dir = s.dir
	cmd.Env = s.env
	return cmd
}

func (s service) run(name string, args ...string) string {
	s.t.Helper()
	out, err := s.command(name, args...).CombinedOutput()
	require.NoError(s.t, err, "%s %v: %s", name, args, out)
	return string(out)
}

func (s service) write(name, text string) {
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

// requirements returns the version of each module in the service's go.mod.
func (s service) requirements() map[string]string {
	var file struct {
		Require []struct{ Path, Version string }
	}
	require.NoError(s.t, json.Unmarshal([]byte(s.run("go", "mod", "edit", "-json")), &file))

	versions := map[string]string{}
	for _, r := range file.Require {
		versions[r.Path] = r.Version
	}

	return versions
}

// Adding the library must not upgrade dependencies that only the project's programs and tests need.
func (from source) getRaisesOnlyWhatIsLinked(t *testing.T) {
	own := []string{"github.com/spf13/cobra@v1.8.0", "github.com/rs/zerolog@v1.33.0", "gorm.io/gorm@v1.30.0"}

	s := from.newService(t, own...)
	s.run("go", "get", library+"@"+s.version)

	versions := s.requirements()
	for _, module := range own {
		path, version, _ := strings.Cut(module, "@")
		assert.Equal(t, version, versions[path], path)
	}
}

func (from source) commandLineInstalls(t *testing.T) {
	s := from.newService(t)
	s.run("go", "install", library+"/cmd/watermill-inbox@"+s.version)
	out := s.run("./watermill-inbox", "--version")
	assert.Regexp(t, `(?m)^version: +`+s.resolved+`$`, out)
	assert.Regexp(t, `(?m)^library: +`+s.resolved+`$`, out)
	s.run("./watermill-inbox", "migrate", "up", "--dsn", "inbox.db")
	s.run("./watermill-inbox", "check", "--dsn", "inbox.db")
}

func (from source) adaptersAddTheLibrary(t *testing.T) {
	s := from.newService(t)
	s.getAdapters()
	s.run("go", append([]string{"list", "-deps"}, adapters...)...)
}

// The adapters and the conformance suite share a test binary to save a build.
func (from source) adaptersAndConformanceSuiteRun(t *testing.T) {
	s := from.newService(t)
	s.write("main.go", `package main

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq/amqpv3"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

func main() {
	db, err := sql.Open("sqlite", "file:service.db?_txlock=immediate")
	if err != nil {
		panic(err)
	}
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.SQLite)
	ambient := uow.Ambient(work)
	defer ambient.Close()
	var one int
	err = work.Do(context.Background(), func(ctx context.Context) error {
		return ambient.QueryRowContext(ctx, "SELECT 1").Scan(&one)
	})
	_, joined := wmsqlv4.Joiner(context.Background())
	fmt.Println(amqpv3.Config(amqp.NewDurableQueueConfig("amqp://broker")).Connection.AmqpURI, joined, one, err)
	fmt.Println(kafka.ErrClosed)
}
`)
	s.write("store_test.go", `package main

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func Example() {
	main()
	// Output: amqp://broker false 1 <nil>
	// kafka: closed
}

func TestInbox(t *testing.T) {
	storetest.Inbox(t, storetest.InboxHarness{
		Features: storetest.Features{SingleWriter: true},
		New: func(t testing.TB) (*uow.UnitOfWork, storetest.InboxStore) {
			work := testdb.New(t).Work
			return work, inboxstore.New(work, inboxstore.LockWait(storetest.LongWait))
		},
	})
}
`)
	s.getAdapters()
	s.run("go", "get", "-t", library+"@"+s.version)
	s.run("go", "mod", "tidy")
	out := s.run("go", "test", "-v", "-count=1", "-vet=off", ".")
	assert.Contains(t, out, "--- PASS: Example")
	assert.Contains(t, out, "--- PASS: TestInbox/")
}
