package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// These lines have the same messages as those of Watermill's router.
var (
	logSubscriberCloseFailed = logline.Error{
		Event:   "subscriber_close_failed",
		Message: "Failed to close subscriber",
		Detail:  "The shutdown continues. This is harmless if the subscriber shares a client that is already closed.",
	}
	logPublisherCloseFailed = logline.Error{
		Event:   "publisher_close_failed",
		Message: "Failed to close publisher",
		Detail:  "The shutdown continues. This is harmless if the publisher shares a client that is already closed.",
	}
)
