package console

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// fillMarks sets Canceled and Erased in rows, with at most one query. A canceled message is stored as
// processed or published, and only its mark in a separate table tells it apart.
//
// The rows must come from one list, so that either all or none of the finished rows have a number.
// fillMarks sets nothing if the database lacks inbox_stored_marks and outbox_messages_marks (migration 3).
//
// Finished rows with a number are looked up by that number. The inbox's processed list shows deduplication
// records, which have none, so they are looked up by consumer and message ID.
func (b *box) fillMarks(ctx context.Context, rows []row) error {
	type messageRef struct {
		Consumer string `json:"consumer"`
		ID       string `json:"id"`
	}

	var seqs []int64
	var refs []messageRef
	for _, r := range rows {
		switch r.State {
		case "processed", "forwarded":
			seqs = append(seqs, r.Seq)
		case "handled": // a deduplication record, whose Queue is its consumer
			refs = append(refs, messageRef{Consumer: r.Queue, ID: r.MessageID})
		}
	}

	// The statements are in console_marks.sql. Each takes a JSON array, and returns the marks of those messages.
	var statement, list string
	switch {
	case len(seqs) > 0:
		statement = b.name + "_marks" // inbox_marks or outbox_marks
		list = sqlrun.JSON(seqs)
	case len(refs) > 0:
		statement = "handled_marks"
		list = sqlrun.JSON(refs)
	default:
		return nil
	}

	// DetachUnlessShared keeps the query out of a transaction of the application, but lets it join the page's shared
	// transaction. ErrUnsupported means that the tables of marks are unavailable.
	marked, err := optional.Query(b.statements.DetachUnlessShared(ctx), b.markStatements, statement, []any{list}, msgrow.ScanMarked)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}

	for _, m := range marked {
		for i, r := range rows {
			// Without a number, Seq is 0 on both sides, and the consumer and ID must match instead. Such a message can
			// have a mark in each of its consumer's two queues, so the flags are combined.
			sameMessage := r.Queue == m.Queue && r.MessageID == m.MessageID
			if r.Seq == m.Seq && (r.Seq != 0 || sameMessage) {
				rows[i].Mark = msgrow.Mark{Canceled: r.Canceled || m.Canceled, Erased: r.Erased || m.Erased}
			}
		}
	}

	return err
}
