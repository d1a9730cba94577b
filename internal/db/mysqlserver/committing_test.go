package mysqlserver

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A5: a statement that commits is rejected. It would commit the inbox row, so a handler that then fails would not be retried.
func TestA5_StatementsThatCommit(t *testing.T) {
	for _, statement := range []string{
		"TRUNCATE TABLE report", "truncate report", "--\n-- Empties the report\n--\nTRUNCATE TABLE report", "  \n/* daily */ -- by hand\n# old\nCREATE TABLE IF NOT EXISTS t (n INT)", "CREATE OR REPLACE TABLE t (n INT)",
		"drop table t", "ALTER TABLE t ADD c INT", "LOCK TABLES t WRITE", "BEGIN", "START TRANSACTION", "COMMIT", "ROLLBACK", "Rollback Work",
		"SET autocommit=1", "SET SESSION autocommit = 0", "SET @@autocommit=1", "/*!40000 ALTER TABLE t DISABLE KEYS */", "ANALYZE TABLE t", "USE `tenant`", "GRANT SELECT ON t TO u",
	} {
		require.Error(t, RejectInUnitOfWork(FirstWords(statement), statement), statement)
	}

	for _, statement := range []string{
		"", " ", "/* unfinished", "--", "SELECT 1", "(SELECT 1) UNION SELECT 2", "INSERT INTO t VALUES ('TRUNCATE')", "UPDATE t SET n = 1", "CREATE TEMPORARY TABLE t (n INT)",
		"CREATE OR REPLACE TEMPORARY TABLE t (n INT)", "DROP TEMPORARY TABLE t", "SAVEPOINT s", "ROLLBACK TO SAVEPOINT s", "ROLLBACK WORK TO s", "RELEASE SAVEPOINT s",
		"SET @rows = 'autocommit'", "SET SESSION sql_mode = ''", "/*M! SET STATEMENT group_concat_max_len = 1 FOR */ SELECT 1", "CALL report()", "WITH a AS (SELECT 1) SELECT * FROM a", "täglich",
	} {
		require.NoError(t, RejectInUnitOfWork(FirstWords(statement), statement), statement)
	}
}
