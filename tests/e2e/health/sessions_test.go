//go:build extended

package health

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
)

// The plans read only the lists of sessions, databases and roles, so the cost cannot depend on the messages.
func TestC3_ListOfSessionsReadsNoMessages(t *testing.T) {
	t.Parallel()

	table := regexp.MustCompile(`"(?:Relation Name|table_name)": "(\w+)"`)
	for driver, c := range map[string]struct {
		server  halfopen.Server
		explain string
	}{
		"pq":    {halfopen.Postgres, "EXPLAIN (FORMAT JSON) "},
		"mysql": {halfopen.MySQL, "EXPLAIN FORMAT=JSON "},
	} {
		t.Run(driver, func(t *testing.T) {
			s := newService(t, driver, 1)
			var tables []string
			explain := func(statement string) ([]string, error) {
				if strings.HasPrefix(statement, "SELECT") && !strings.Contains(statement, "FROM DUAL") {
					var plan string
					require.NoError(t, s.admin.QueryRow(c.explain+statement).Scan(&plan))
					for _, match := range table.FindAllStringSubmatch(plan, -1) {
						tables = append(tables, match[1])
					}
				}
				return nil, nil
			}

			c.server.List(explain)
			if driver == "pq" {
				_, _ = explain(halfopen.PostgresProcesses)
			}

			require.NotEmpty(t, tables)
			require.Subset(t, []string{"pg_database", "pg_authid", "PROCESSLIST"}, tables)
		})
	}
}
