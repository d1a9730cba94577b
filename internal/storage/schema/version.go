package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// migrateRemedy is the remedy for tables that are missing or too old.
const migrateRemedy = "run the migrations with `watermill-inbox migrate up` or migrate.Up, or apply the SQL from migrate.Print"

// A VersionError reports that the tables have another version than [dialect.SchemaVersion].
type VersionError struct{ Found int }

func (e VersionError) Error() string { return e.cause() + "; " + e.remedy() }

func (e VersionError) cause() string {
	return fmt.Sprintf("the tables are at version %d, but this release requires version %d", e.Found, dialect.SchemaVersion)
}

func (e VersionError) remedy() string {
	if e.Found > dialect.SchemaVersion {
		return "upgrade the library, or revert the migration with `watermill-inbox migrate down` of the release that has applied it"
	}
	return "stop every process that uses the tables, and " + migrateRemedy
}

// RequireVersion returns a [VersionError] unless version is the one that this release requires.
func RequireVersion(version int) error {
	if version != dialect.SchemaVersion {
		return VersionError{Found: version}
	}
	return nil
}

// ReadVersion returns the version of the tables, or nil if the version table shows no row.
func ReadVersion(ctx context.Context, work *uow.UnitOfWork) (*int, error) {
	rows, err := sqlrun.QuerySmallTable(ctx, sqlrun.New(work, "schema.sql"), "read_schema_version", nil, sqlrun.Column[*int])
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errors.New("the statement read_schema_version has returned no row")
	}
	return rows[0], nil
}

// BlameVersion returns a [VersionError] if the tables have another version, and otherwise err, the error of a
// statement. A migration can remove a column that the statement needs, or leave the role without privileges.
func BlameVersion(ctx context.Context, work *uow.UnitOfWork, err error) error {
	if ctx.Err() != nil || dialect.Connection(err) {
		return err
	}

	version, _ := ReadVersion(ctx, work) // err is the more informative error
	if version == nil || *version == dialect.SchemaVersion {
		return err
	}
	return VersionError{Found: *version}
}

// CheckVersion is a shorter [Check] for commands that only need to know that they understand the tables. It takes one
// statement if the version is right.
func CheckVersion(ctx context.Context, work *uow.UnitOfWork) error {
	version, err := ReadVersion(ctx, work)
	if err == nil && version != nil {
		return RequireVersion(*version)
	}

	// The full check finds the cause.
	return cmp.Or(Check(ctx, work, Needs{}), err)
}
