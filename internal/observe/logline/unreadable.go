package logline

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// IfUnreadable logs the warning [Unreadable] if err matches [introspect.ErrUnreadable], which means that a
// dependency has changed the private fields that the library reads. It ignores nil and any other error. assumption
// is a sentence that tells the operator what the library does without that information.
func IfUnreadable(logger watermill.LoggerAdapter, err error, assumption string) {
	if errors.Is(err, introspect.ErrUnreadable) {
		Unreadable.Log(logger, watermill.LogFields{"cause": err.Error(), "detail": assumption})
	}
}
