package storage

import (
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
)

// EditStatements are a store's statements for editing a dead message.
type EditStatements struct {
	// Keep copies the message under a suffix, and affects no row if that suffix is in use. Edit replaces
	// the payload and the metadata, each unless its argument is NULL.
	Keep, Edit string
	// Exec runs a statement in the transaction that locks the message. It returns the row count.
	Exec func(statement string, args ...any) (int64, error)
}

// Apply copies the dead message in row seq to a new row, and then applies e to row seq. The copy's
// consumer or topic gets the first unused suffix of the series " (as it was 1)", " (as it was 2)"
// and so on. text encodes strings for the database; see [RetryEscaped].
func (s EditStatements) Apply(seq int64, e inbox.Edit, text func(string) string) error {
	for n := 1; ; n++ {
		kept, err := s.Exec(s.Keep, seq, rowformat.OriginalSuffix(n), text(rowformat.EditorLine(e.By)))
		if err != nil {
			return err
		}
		if kept > 0 {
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
