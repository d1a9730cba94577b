package inboxkey

import (
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

var (
	logDuplicateProcessed = logline.Debug{
		Event:   "duplicate_skipped",
		Message: "Skipped duplicate of a processed message",
	}
	logDuplicateAccepted = logline.Debug{
		Event:   "duplicate_of_accepted_skipped",
		Message: "Skipped duplicate of an accepted message",
	}
)
