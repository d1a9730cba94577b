//go:build extended

package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/payloadtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D8: no connection setting converts or truncates a payload. The last setting would corrupt a binary
// argument.
func TestD8_PayloadsAreUnchangedWithEverySetting(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	for i, settings := range []string{
		"interpolateParams=true",
		"interpolateParams=true&sql_buffer_result=1&sql_mode=%27ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES%27",
		"interpolateParams=false",
		"interpolateParams=false&character_set_connection=latin1",
	} {
		t.Run(settings, func(t *testing.T) {
			db, err := sql.Open("mysql", dsn+"?"+settings)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			if i == 0 {
				way{dialect: dialect.MySQL}.createTables(t, db)
			}
			execute(t, db, `DELETE FROM outbox_messages`, `DELETE FROM outbox_messages_ids`, `DELETE FROM inbox_stored`, `DELETE FROM inbox_messages`)
			payloadtest.Unchanged(t, uow.New(uow.SQL(db), dialect.MySQL))
		})
	}
}
