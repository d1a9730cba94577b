//go:build !matrix

package health

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
)

func init() { halfopen.Interval, lease = 500*time.Millisecond, 3*time.Second }
