package migrate

import (
	"errors"
	"path"
	"slices"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
)

// optionalMigrations are the migrations that create the tables of optional features, such as operator
// controls. Services run without those tables.
var optionalMigrations = []string{
	"00003_operator_control.sql",
	"00004_recurring_definitions.sql",
	"00006_router_heartbeats.sql",
	"00007_unclassified_errors.sql",
	"00008_incident_reports.sql",
	"00009_overruns.sql",
}

// deniedOptionalMigration reports whether err means that the role may not apply [optionalMigrations].
// A service that calls [Up] at startup with such a role had nothing to migrate in earlier releases,
// and must still start.
func deniedOptionalMigration(err error) bool {
	var partial *goose.PartialError
	if !errors.As(err, &partial) {
		return false
	}

	failedFile := path.Base(partial.Failed.Source.Path)
	return slices.Contains(optionalMigrations, failedFile) && optional.Denied(partial.Err)
}
