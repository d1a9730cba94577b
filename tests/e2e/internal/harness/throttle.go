package harness

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// ThrottleSearch adapts a search of throttle.sql to a dialect. On PostgreSQL, it adds marks that skip nothing.
// markColumns are destinations for the additional result columns.
func ThrottleSearch(d dialect.Dialect, statement string, args ...any) (name string, _, markColumns []any) {
	if d.Name != dialect.Postgres.Name {
		return statement, args, nil
	}

	args = slices.Clone(args)
	switch statement {
	case "list_tenants":
		args[2] = sqlrun.JSON([]map[string]any{{"tenant": args[2], "due": 0, "seq": 0, "others": 0}})
		markColumns = []any{new(int64), new(int64)}
	case "list_newest":
		args = append(args, 0, false)
		markColumns = []any{new(int64), new(int64)}
	case "list_oldest":
		args = append(args, 0, 0, args[3])
	case "list_heads":
		args = append(args, 0, 0)
	}

	return statement + "_marked", args, markColumns
}
