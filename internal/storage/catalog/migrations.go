package catalog

import (
	"io/fs"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// LatestMigration returns the highest number among the dialect's migration files, whose names start with that number
// and an underscore.
func LatestMigration(d dialect.Dialect) (latest int64) {
	// Glob fails only for a malformed pattern. A name without a number counts as 0.
	files, _ := fs.Glob(d.Migrations, "*.sql")
	for _, file := range files {
		number, _, _ := strings.Cut(file, "_")
		n, _ := strconv.ParseInt(number, 10, 64)
		latest = max(latest, n)
	}
	return latest
}
