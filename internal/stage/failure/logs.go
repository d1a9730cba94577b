package failure

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// LogDatabaseUnavailable is also logged if the message's inbox row could not be inserted.
var LogDatabaseUnavailable = logline.Error{
	Event:   "database_unavailable",
	Message: "Database is away, the delivery is held and tried again",
	Detail:  "The database is unavailable or could not run the transaction; the error shows why. The message stays unacked while the transaction is retried, and the wait does not count as an attempt.",
	Remedy:  "Check the database.",
}
