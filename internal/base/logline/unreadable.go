package logline

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

// IfUnreadable logs [Unreadable] with the caller's assumption if err matches [introspect.ErrUnreadable].
func IfUnreadable(logger watermill.LoggerAdapter, err error, assumption string) {
	if errors.Is(err, introspect.ErrUnreadable) {
		Unreadable.Log(logger, watermill.LogFields{"cause": err.Error(), "detail": assumption})
	}
}
