//go:build extended

package cli_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// C1: the INSERT statements in docs/formats.md for producers in other languages create valid rows
// that are due immediately.
func TestC1_DocumentedInsertsMakeRows(t *testing.T) {
	text, err := os.ReadFile("../../../docs/formats.md")
	require.NoError(t, err)
	statements := regexp.MustCompile("(?s)```sql\n(INSERT .*?)```").FindAllStringSubmatch(string(text), -1)
	require.Len(t, statements, 3) // the third is that of MySQL, which tests/e2e/mysql runs

	for _, database := range fixture.Databases {
		t.Run(database.Name, func(t *testing.T) {
			statement := map[string]string{"postgres": statements[0][1], "sqlite": statements[1][1]}[database.Name]
			db := database.Open(t)
			_, err := db.Exec(statement)
			require.NoError(t, err)

			broker := &fake.Publisher{}
			f, err := outboxstore.NewForwarder(outboxstore.New(uow.New(uow.SQLX(db), database.Dialect)), broker, outboxstore.ForwarderConfig{})
			require.NoError(t, err)
			n, err := f.RunOnce(t.Context())
			require.NoError(t, err)
			require.Equal(t, 1, n)
			require.NotEmpty(t, broker.IDs()[0])
		})
	}
}
