package storage

import (
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// An operator can edit the payload or metadata of a dead message. The inbox and the outbox both save the original
// version first, as another row in the same table, and share that procedure here.

// EditStatements are a store's statements for editing a dead message.
type EditStatements struct {
	// SaveOriginal names the statement that copies the row. Its arguments are the row number, a suffix for the consumer
	// or topic, and the line that names the editor. It affects no row if that suffix is in use.
	//
	// Edit names the statement that changes the row. Its arguments are the row number, the payload and the
	// metadata. A NULL leaves that column unchanged.
	SaveOriginal, Edit string
	// Exec runs a statement in the transaction that locks the message. It returns the row count.
	Exec func(statement string, args ...any) (int64, error)
}

// Apply copies the dead message in row seq to a new row, and then applies e to row seq. The copy's
// consumer or topic gets the first unused suffix of the series " (as it was 1)", " (as it was 2)"
// and so on. text encodes strings for the database; see [RetryEscaped].
func (s EditStatements) Apply(seq int64, e inbox.Edit, text func(string) string) error {
	// Each earlier edit has used one suffix, so try them in order until one is free. The caller has locked the row, so
	// the row cannot disappear and leave SaveOriginal with nothing to copy, which would repeat this loop indefinitely.
	for n := 1; ; n++ {
		copied, err := s.Exec(s.SaveOriginal, seq, rowformat.OriginalSuffix(n), text(rowformat.EditorLine(e.By)))
		if err != nil {
			return err
		}
		if copied > 0 {
			break
		}
	}

	// A field that the edit does not set is passed as an untyped nil, which is NULL.
	var payload, metadata any
	if e.Payload != nil {
		payload = e.Payload
	}

	if e.Metadata != nil {
		list, err := json.Marshal(e.Metadata)
		if err != nil {
			return err
		}
		metadata = text(string(list))
	}

	_, err := s.Exec(s.Edit, seq, payload, metadata)
	return err
}
