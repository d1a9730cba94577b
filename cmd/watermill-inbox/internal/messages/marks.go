package messages

import (
	"context"
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
)

// readMarks returns the marks of up to one page of rows, by number. A mark records that a row was
// canceled or erased. It needs the tables of migration 3.
func readMarks(ctx context.Context, db *database.DB, box optional.Box, seqs []int64) (map[int64]msgrow.Mark, error) {
	marks := map[int64]msgrow.Mark{}
	if len(seqs) == 0 {
		return marks, nil
	}

	list, _ := json.Marshal(seqs) // cannot fail
	statements := optional.New(db.UnitOfWork, "console_marks.sql")
	marked, err := optional.Query(ctx, statements, string(box)+"_marks", []any{string(list)}, msgrow.ScanMarked)
	for _, m := range marked {
		marks[m.Seq] = m.Mark
	}

	return marks, err
}
