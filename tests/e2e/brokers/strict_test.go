package brokers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDocumentedSetupsStartUnderStrict(t *testing.T) {
	t.Parallel()
	onTransports(t, func(t *testing.T, name string) {
		s := newService(t, name, transports[name].start(t), time.Minute, 4)
		_, err := s.db.Exec(`DO $$ BEGIN EXECUTE format('ALTER DATABASE %I RESET synchronous_commit', current_database()); END $$`)
		require.NoError(t, err)
		s.strict = true
		s.start()
		s.stage("", "order")
		s.finish()
	})
}
