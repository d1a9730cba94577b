package servicetest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// announced holds the variables that this process has reported as unset.
var announced sync.Map

// address returns the server address in the environment variable, or calls [testutil.MissingServer].
func address(t testing.TB, variable string) string {
	t.Helper()

	target := "test"
	if variable != services.PostgresVariable && variable != services.AMQPVariable {
		testutil.Extended(t)
		target = "test TIER=extended"
	}

	if variable == services.RedisVariable {
		target = "test TIER=release"
	}
	if variable == services.MotoVariable {
		target = "test-matrix"
	}

	value := os.Getenv(variable)
	if value != "" {
		return value
	}

	reason := fmt.Sprintf("%s is not set; `make %s` starts the server", variable, target)
	if _, repeated := announced.LoadOrStore(variable, true); !repeated && !testing.Verbose() {
		announce(fmt.Sprintf("skip\tsome tests of %s: %s\n", strings.TrimSuffix(filepath.Base(os.Args[0]), ".test"), reason))
	}

	testutil.MissingServer(t, reason)
	return ""
}

// announce writes to the go command's standard error or to the terminal,
// because "go test ./..." discards the output of a package that passes.
func announce(line string) {
	paths := []string{"/dev/tty"}
	parent := fmt.Sprint("/proc/", os.Getppid())
	if name, _ := os.ReadFile(parent + "/comm"); string(name) == "go\n" {
		paths = []string{parent + "/fd/2", "/dev/tty"}
	}

	for _, path := range paths {
		// A reopened regular file has its own offset, so the go command would overwrite the line.
		if info, err := os.Stat(path); err != nil || info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) == 0 {
			continue
		}

		if out, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			_, _ = out.WriteString(line)
			_ = out.Close()
			return
		}
	}

	_, _ = os.Stderr.WriteString(line)
}
