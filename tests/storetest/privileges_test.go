package storetest_test

import (
	"database/sql"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
)

// role is the database role that the suites log in as. On the library's tables, it has only the
// grants listed in docs/security.md.
type role struct{ name, grants string }

// documentedGrants is a copy of the statements in docs/security.md. If the suites read the page, they could not be cached.
const documentedGrants = `GRANT SELECT, INSERT, UPDATE, DELETE ON inbox_messages, inbox_stored, inbox_failures, inbox_stored_overruns, inbox_schema_consumers TO shop;
GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_messages, outbox_messages_schedules, outbox_messages_recurring TO shop;
GRANT SELECT, INSERT, UPDATE, DELETE ON inbox_schema_pauses, inbox_schema_routers, inbox_schema_activity, inbox_schema_attempts TO shop;
GRANT SELECT ON inbox_schema TO shop;
GRANT USAGE ON SEQUENCE inbox_stored_seq_seq, outbox_messages_seq_seq TO shop;
`

func TestSuitesUseTheDocumentedGrants(t *testing.T) {
	page, err := os.ReadFile("../../docs/security.md")
	require.NoError(t, err)

	block := regexp.MustCompile("(?s)```sql\n(GRANT .*?)```").FindSubmatch(page)
	require.NotNil(t, block, "docs/security.md shows no GRANT")
	require.Equal(t, documentedGrants, string(block[1]))
}

// newRole creates a role. The role and its objects are dropped when the test ends.
func newRole(t testing.TB, owner string) role {
	r := role{name: "service_" + strings.ToLower(watermill.NewULID())}
	r.grants = strings.ReplaceAll(documentedGrants, " TO shop;", " TO "+r.name+";")
	execute(t, owner, "CREATE ROLE "+r.name+" LOGIN PASSWORD 'service'")
	t.Cleanup(func() { execute(t, owner, "DROP OWNED BY "+r.name+"; DROP ROLE "+r.name) })

	return r
}

// enter runs script as the owner to create a schema with the library's tables, and returns a DSN for the role. The role
// also gets CREATE on the schema, because the suites create extra tables.
func (r role) enter(t testing.TB, owner, schema, script string) (dsn string) {
	execute(t, owner, script+";\nGRANT USAGE, CREATE ON SCHEMA "+schema+" TO "+r.name+";\n"+r.grants)

	address, err := url.Parse(owner)
	require.NoError(t, err)
	address.User = url.UserPassword(r.name, "service")
	return address.String()
}

func execute(t testing.TB, dsn, script string) {
	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	_, err = db.Exec(script)
	require.NoError(t, err, script)
}
