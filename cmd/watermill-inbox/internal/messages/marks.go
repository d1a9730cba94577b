package messages

import (
	"context"
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// readMarks returns the marks of the inbox or outbox messages with the numbers seqs, by number. A mark is a row in a
// separate table, which records that a message was canceled or erased; the message's own row then only looks
// processed or published. A message without a mark has no entry in the result. Callers pass at most one page of
// numbers.
//
// If inbox_stored_marks or outbox_messages_marks (migration 3) is missing or the role cannot read it, the error matches
// errors.ErrUnsupported.
func readMarks(ctx context.Context, db *database.DB, box storage.Box, seqs []int64) (map[int64]msgrow.Mark, error) {
	marks := map[int64]msgrow.Mark{}
	if len(seqs) == 0 {
		return marks, nil
	}

	// inbox_marks and outbox_marks take the numbers as one JSON array. Encoding integers cannot fail.
	list, _ := json.Marshal(seqs)
	statements := optional.New(db.UnitOfWork, "console_marks.sql")
	marked, err := optional.Query(ctx, statements, string(box)+"_marks", []any{string(list)}, msgrow.ScanMarked)
	for _, m := range marked {
		marks[m.Seq] = m.Mark
	}

	return marks, err
}
