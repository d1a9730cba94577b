//go:build extended

package health

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestA19_ConnectionLostDuringAStatementIsAnOutage(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 1)
		err := s.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, s.exec(ctx, "SELECT 1"))
			s.proxy.close()
			for {
				if err := s.exec(ctx, "SELECT 1"); err != nil {
					return err
				}
			}
		})
		require.Equal(t, dialect.Infrastructure, s.work.Class(err), "%v", err)
	})
}
