package messages

import (
	"context"
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
)

// mark records that a finished row was canceled or erased.
type mark struct{ canceled, erased bool }

// readMarks returns the marks of up to one page of rows. It needs the tables of migration 3.
func readMarks(ctx context.Context, db *database.DB, box optional.Box, seqs []int64) (map[int64]mark, error) {
	marks := map[int64]mark{}
	if len(seqs) == 0 {
		return marks, nil
	}
	list, _ := json.Marshal(seqs) // cannot fail
	_, err := optional.Query(ctx, optional.New(db.UnitOfWork, "console_marks.sql"), string(box)+"_marks", []any{string(list)}, func(scan sqlrun.Scan) (seq int64, err error) {
		var m mark
		err = scan(&seq, new(any), new(any), &m.canceled, &m.erased)
		marks[seq] = m
		return seq, err
	})
	return marks, err
}
