// Package rowsecurity describes PostgreSQL's row-level security on the library's tables. A policy
// hides rows without an error, so an affected table looks empty.
package rowsecurity

import (
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
)

// Check is the name of the check in warnings.
const Check = "row security"

// A Finding describes the tables on which row-level security restricts the role. It is zero if there are none.
type Finding struct {
	Cause     string `json:"cause"`
	Remedy    string `json:"remedy"`
	OnVersion bool   `json:"-"` // one of the tables holds the schema version
}

// Found reports whether row-level security restricts the role on any table.
func (f Finding) Found() bool { return f.Cause != "" }

// Read reads and closes the rows of the dialect's statement row_security. Each row stands for an affected table. Its
// columns are the quoted role, the quoted table, and the table's plain name. versionTable holds the schema version.
// If only is not empty, Read ignores the tables that it does not name.
func Read(rows sqlrows.Rows, versionTable string, only []string) (f Finding, err error) {
	var role string
	var tables, statements []string
	err = sqlrows.Each(rows, func(scan sqlrows.Scan) error {
		var table, name string
		if err := scan(&role, &table, &name); err != nil {
			return err
		}
		if len(only) > 0 && !slices.Contains(only, name) {
			return nil
		}

		// A hidden schema version looks like missing migrations. With OnVersion, callers report the policy instead.
		f.OnVersion = f.OnVersion || name == versionTable
		tables = append(tables, table)
		statements = append(statements, "ALTER TABLE "+table+" DISABLE ROW LEVEL SECURITY;")
		return nil
	})
	if err != nil {
		return Finding{}, err
	}
	if len(tables) == 0 {
		return Finding{}, nil
	}

	f.Cause = fmt.Sprintf("row-level security is active for the role %s on %s, so rows may be hidden", role, strings.Join(tables, ", "))

	// The remedy omits BYPASSRLS, which would also disable the policies of the application's tables.
	f.Remedy = "revoke access to these tables from any role that must not see all rows, then run as the table owner: " +
		strings.Join(statements, " ") + " see docs/security.md#row-level-security"
	return f, nil
}
