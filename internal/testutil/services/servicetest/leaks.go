package servicetest

import (
	"errors"
	"fmt"
	"os"

	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// verifying is set by [VerifyTestMain], which removes everything that a package's tests share.
var verifying bool

// VerifyTestMain runs a package's tests, removes the servers and templates that they share, and fails if a
// goroutine leaks. It ignores toxiproxy's goroutines, which block indefinitely on data from a client whose
// server has disconnected. It also disables the wait of migration 11 for a first heartbeat.
func VerifyTestMain(m goleak.TestingM) {
	verifying = true
	testhook.FirstHeartbeatWait = 0

	goleak.VerifyTestMain(sharing{m},
		goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/stream.(*ChanWriter).Write"),
		goleak.IgnoreAnyFunction("github.com/Shopify/toxiproxy/v2/toxics.(*ToxicStub).Run"),
		// After discarding a connection, pgxpool sleeps for 500 ms even if the pool is closed. goleak waits less than that.
		goleak.IgnoreAnyFunction("github.com/jackc/pgx/v5/pgxpool.(*Pool).triggerHealthCheck.func1"),
		// GORM cannot stop the goroutine of its statement cache.
		goleak.IgnoreAnyFunction("gorm.io/gorm/internal/lru.NewLRU[...].func1"),
	)
}

// sharing runs a package's tests, and then removes their shared servers and templates.
type sharing struct{ tests goleak.TestingM }

func (s sharing) Run() int {
	if superuser := os.Getenv(services.PostgresVariable); superuser != "" {
		if err := admins.keep(superuser); err != nil {
			_, _ = fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}

	code := s.tests.Run()

	err := errors.Join(templates.close(), admins.close())
	if shared.running != nil {
		err = errors.Join(err, shared.running.Stop())
	}
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}

	return code
}
