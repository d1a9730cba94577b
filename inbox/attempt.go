package inbox

import "time"

// Attempt describes a failed attempt of a message: a failed delivery in the inbox, or a rejection
// in the outbox.
type Attempt struct {
	// Number is the message's count of failures after this attempt. It starts again at 1 after a
	// replay or requeue, and repeats if a failure does not count toward the attempt limit.
	Number int
	// At is when the failure was recorded, by the database's clock.
	At time.Time
	// Error is the error text, truncated at 2 KiB.
	Error string
}
