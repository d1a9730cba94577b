// Package watermill imitates a release whose slog adapter holds no *slog.Logger.
package watermill

import "github.com/ThreeDotsLabs/watermill"

type SlogLoggerAdapter struct{ watermill.LoggerAdapter }
