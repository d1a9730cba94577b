package engine

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// DistributionCheck is the name of the check that [Distribution] reports.
const DistributionCheck = "distributed tables"

// DistributionRemedy is the remedy for a result of [Distribution].
const DistributionRemedy = "run SELECT undistribute_table('name') for each table in pg_dist_partition, " +
	"or give each shard its own database; see docs/production.md#shards"

// Distribution returns a text that names tables which Citus distributes. It returns "" if there are none, and for any
// other engine.
//
// The application's tables count too. Citus commits a write to one shard separately from the coordinator's own tables,
// so a crash between the two commits retains the handler's write and loses its inbox row.
func Distribution(ctx context.Context, d dialect.Dialect, read Reader) (string, error) {
	queries, _ := d.Queries("database.sql") // the stores report a dialect that does not load
	query := queries["list_distributed_tables"]
	if query == "" || detect(ctx, d, read) != citus {
		return "", nil
	}

	var tables string
	err := read(ctx, query, &tables)
	if d.Classify(err) == dialect.Missing { // without its catalog, Citus distributes nothing
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("listing the tables that Citus distributes: %w", err)
	}

	if tables == "" {
		return "", nil
	}
	return "Citus distributes tables, such as " + tables + ": a crash of the coordinator can commit a handler's writes twice", nil
}
