package operator

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// maxConfirmedByID is the greatest number of messages that a confirmation identifies. It keeps the console's form below
// 100 KB. The confirmation of a longer list covers any list that is not longer.
const maxConfirmedByID = 10_000

// ErasureConfirmation records which messages a user has agreed to cancel. The zero value covers no message.
type ErasureConfirmation struct {
	count  int
	hashes []string // from hashUnfinished; empty if count exceeds maxConfirmedByID
}

// Confirmation returns the confirmation of the dry run r.
func (r ErasureReport) Confirmation() ErasureConfirmation {
	if r.Erasure.FinishedOnly { // the list has the spared messages
		return ErasureConfirmation{}
	}

	c := ErasureConfirmation{count: len(r.Unfinished)}
	if c.count > maxConfirmedByID {
		return c
	}

	for _, m := range r.Unfinished {
		c.hashes = append(c.hashes, hashUnfinished(m))
	}
	return c
}

// covers reports whether the user has agreed to cancel all of messages. Confirmed messages may be missing, so that a
// queue that is draining needs no further confirmation.
func (c ErasureConfirmation) covers(messages []inbox.UnfinishedMessage) bool {
	if len(messages) > c.count {
		return false
	}
	if c.count > maxConfirmedByID {
		return true
	}

	confirmed := map[string]bool{}
	for _, hash := range c.hashes {
		confirmed[hash] = true
	}

	for _, m := range messages {
		if !confirmed[hashUnfinished(m)] {
			return false
		}
	}
	return true
}

// hashUnfinished identifies a message in 8 characters. It omits the state and the number, which change when the message
// runs or is replayed.
func hashUnfinished(m inbox.UnfinishedMessage) string {
	owner := "inbox " + m.Consumer
	if m.Consumer == "" {
		owner = "outbox " + m.Topic
	}

	sum := sha256.Sum256([]byte(owner + "\x00" + m.MessageID))
	return base64.RawURLEncoding.EncodeToString(sum[:6])
}

// String encodes the confirmation for a form. The server keeps no copy, because the form can reach another replica.
func (c ErasureConfirmation) String() string {
	return strings.Join(append([]string{strconv.Itoa(c.count)}, c.hashes...), ".")
}

// ParseErasureConfirmation decodes the result of [ErasureConfirmation.String].
func ParseErasureConfirmation(text string) (ErasureConfirmation, error) {
	parts := strings.Split(text, ".")
	count, err := strconv.Atoi(parts[0])
	if err != nil || count < 0 {
		return ErasureConfirmation{}, errors.New("the confirmation is invalid; start a new dry run")
	}
	return ErasureConfirmation{count: count, hashes: parts[1:]}, nil
}
