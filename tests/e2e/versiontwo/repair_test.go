//go:build extended

package versiontwo_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReplicasRestoreTheVersionRowsTogether(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()
		require.NoError(t, db.up())
		want := db.contents()

		for _, emptied := range [][]string{{"inbox_schema"}, {"inbox_schema_history"}, {"inbox_schema", "inbox_schema_history"}} {
			for _, atVersionOne := range []bool{false, true} {
				if atVersionOne {
					require.NoError(t, db.back())
				}
				for _, table := range emptied {
					db.exec(`DELETE FROM ` + table)
				}

				upTogether(t, db)

				require.Equal(t, want, db.contents())
			}
		}
	})
}

func TestTablesOfAnotherToolGetTheirVersion(t *testing.T) {
	for version := 1; version <= 2; version++ {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			onEachDatabase(t, func(t *testing.T, db *database) {
				require.NoError(t, db.up())
				if version == 1 {
					require.NoError(t, db.back())
				}
				db.exec(`DROP TABLE inbox_schema_history`, `DELETE FROM inbox_schema`)

				require.NoError(t, db.up())

				db.requireVersion(version)
			})
		})
	}
}
