package dialect_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	sqlite3 "github.com/watermill-inbox/watermill-inbox/dialect/testdata/mattn/go-sqlite3"
	ncruces "github.com/watermill-inbox/watermill-inbox/dialect/testdata/ncruces/go-sqlite3"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// Error has the name and the field of the driver's error, but belongs to another package.
type Error struct{ Code int }

func (Error) Error() string { return "another service" }

func TestA7_A19_ClassesOfMattnSQLite(t *testing.T) {
	for failure, want := range map[sqlite3.Error]dialect.Class{
		{Code: 5, Text: "database is locked"}:        dialect.Retryable,
		{Code: 6, Text: "database table is locked"}:  dialect.Retryable,
		{Code: 13, Text: "database or disk is full"}: dialect.Infrastructure,
		{Code: 1, Text: "no such table: t"}:          dialect.Missing,
		{Code: 19, Text: "UNIQUE constraint failed"}: dialect.Other,
	} {
		for _, err := range []error{failure, &failure, errors.Join(errors.New("first"), fmt.Errorf("wrapped: %w", failure))} {
			assert.Equal(t, want, dialect.SQLite.Classify(err), err)
			assert.Equal(t, failure.Code == 13, dberror.DiskFailure(err), err)
		}
	}

	assert.Equal(t, dialect.Other, dialect.SQLite.Classify(Error{Code: 5}))
}

func TestA7_A19_ClassesOfNcrucesSQLite(t *testing.T) {
	const busyTimeout = 5 | 3<<8 // an extended code
	for code, want := range map[ncruces.ErrorCode]dialect.Class{5: dialect.Retryable, busyTimeout: dialect.Retryable, 13: dialect.Infrastructure, 19: dialect.Other} {
		for _, err := range []error{code, fmt.Errorf("wrapped: %w", &ncruces.Error{ErrorCode: code})} {
			assert.Equal(t, want, dialect.SQLite.Classify(err), code)
			assert.Equal(t, code == 13, dberror.DiskFailure(err), code)
			assert.False(t, dialect.Connection(err), code)
		}
	}
}

// bunError has the fields of the server's response, and no SQLState method.
type bunError map[byte]string

func (bunError) Error() string            { return "ERROR" }
func (e bunError) Field(code byte) string { return e[code] }

func TestA7_A19_ClassesOfBunsDriver(t *testing.T) {
	for state, want := range map[string]dialect.Class{
		"40P01": dialect.Retryable, "55P03": dialect.LockTimeout, "53100": dialect.Infrastructure, "42P01": dialect.Missing, "25P02": dialect.Other,
	} {
		err := fmt.Errorf("wrapped: %w", bunError{'C': state})
		assert.Equal(t, want, dialect.Postgres.Classify(err), state)
		assert.Equal(t, state == "53100", dberror.DiskFailure(err), state)
		assert.Equal(t, state == "25P02", dberror.Aborted(err), state)
	}
}
