package delivery

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// ErrPaused reports that the handler was not started because its consumer is paused.
var ErrPaused = fmt.Errorf("%w: the consumer is paused", inbox.ErrInterrupted)
