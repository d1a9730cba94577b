//go:build !matrix

package health

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
)

func init() {
	halfopen.Interval = 500 * time.Millisecond
	lease = 3 * time.Second
}
