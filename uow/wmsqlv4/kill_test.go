package wmsqlv4_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqlv4"
)

// With these environment variables set, the test binary runs as a service that consumes until it is killed.
const (
	victimVariable = "WMSQLV4_VICTIM_DSN"
	victimsWay     = "WMSQLV4_VICTIM_WAY"
)

// victim runs the service. Every tenth message fails once, after its write.
func victim(dsn string, w way) {
	failed := map[string]bool{}
	handler := func(msg *message.Message) error {
		tx, err := w.tx(msg.Context())
		if err == nil {
			err = effect(msg, tx)
		}
		if err == nil && strings.HasSuffix(msg.UUID, "7") && !failed[msg.UUID] {
			failed[msg.UUID] = true
			err = errPlanned
		}

		return err
	}

	db, beginner, _, err := w.open(dsn)
	subscriber, unfit := newSubscriber(db, schema{wmsql.DefaultPostgreSQLSchema{SubscribeBatchSize: 7}, standardSchema.OffsetsAdapter}, time.Minute)
	r, unmade := newRouter(uow.New(beginner, dialect.Postgres), "orders", subscriber, wmsqlv4.Joiner, handler, nil)
	if err = errors.Join(err, unfit, unmade); err == nil {
		err = r.Run(context.Background())
	}

	panic(err)
}

// A16: each message takes effect once, although the service is killed repeatedly and every fifth message is published twice.
func TestA16_KilledServicesHaveOneEffect(t *testing.T) {
	const messages, kills = 100, 5
	for _, name := range []string{"sqlx", "pgx"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newSite(t)
			published := 0
			for i := range messages {
				ids := []string{s.id(i)}
				if i%5 == 0 {
					ids = append(ids, s.id(i))
				}
				published += len(ids)
				s.publish(t, standardSchema, ids...)
			}

			for life := range kills + 1 {
				service := exec.Command(os.Args[0])
				service.Env = append(os.Environ(), victimVariable+"="+s.dsn, victimsWay+"="+name)
				service.Stderr = os.Stderr
				require.NoError(t, service.Start())

				end := func() {
					_ = service.Process.Kill()
					_ = service.Wait()
				}

				if life == kills {
					t.Cleanup(end)
					break
				}

				// A write transaction is open only for milliseconds.
				testutil.EventuallyNoError(t, "enough committed effects and an open write transaction", func() error {
					var enough bool
					err := s.admin.Get(&enough, `SELECT (SELECT count(*) FROM effects) >= $1 AND EXISTS (SELECT FROM pg_stat_activity
						WHERE datname = current_database() AND backend_xid IS NOT NULL AND pid <> pg_backend_pid())`, life*messages/(kills+1))
					if err == nil && !enough {
						return fmt.Errorf("service %d has not reached that state", life)
					}
					return err
				}, testutil.Within(wait), testutil.Every(time.Millisecond))

				end()
			}

			s.awaitOffset(t, published, nil)
			s.requireOnce(t, messages)
		})
	}
}
