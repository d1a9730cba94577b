package msgstate

import (
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
)

// IsReused reports whether id is the "reused-" ID of an inbox row. A replay by filter skips such a row.
func IsReused(id string) bool { return identity.IsReused(inbox.Key{MessageID: id}) }

// ReusedRisk tells an operator why a "reused-" row is replayed only on request.
const ReusedRisk = "A reused- row holds a payload that arrived with the ID of another message. " +
	"It may be a duplicate, so its replay may repeat that message's effect, such as a charge."
