// Package edited changes a dead message and stores its original, in the format of package rowformat.
package edited

import (
	"encoding/json"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Statements are those of a store with which a message is edited.
type Statements struct {
	Keep, Edit string
	Exec       func(statement string, args ...any) (int64, error) // in the transaction that holds the message
}

// Apply keeps a dead message as it was, under the first name that no copy of it has, and changes it. text makes texts fit for the database.
func (s Statements) Apply(seq int64, e inbox.Edit, text func(string) string) error {
	for n := 1; ; n++ {
		kept, err := s.Exec(s.Keep, seq, rowformat.OriginalSuffix(n), text(rowformat.EditorLine(e.By)))
		if err != nil {
			return err
		}
		if kept > 0 {
			break
		}
	}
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
