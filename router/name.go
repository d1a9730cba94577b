package router

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// applyName adds Config.Name to the loggers and meter providers in c, and returns logger with the
// name added. It must run after setDefaults.
func (c *Config) applyName(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	if c.Name = strings.TrimSpace(c.Name); c.Name == "" {
		return logger
	}
	c.MeterProvider = telemetry.WithRouter(c.MeterProvider, c.Name)
	c.Accepted.MeterProvider = telemetry.WithRouter(c.Accepted.MeterProvider, c.Name)
	c.Forwarder.MeterProvider = telemetry.WithRouter(c.Forwarder.MeterProvider, c.Name)

	fields := watermill.LogFields{"router": c.Name}
	c.Accepted.Logger = c.Accepted.Logger.With(fields)
	c.Forwarder.Logger = c.Forwarder.Logger.With(fields)
	return logger.With(fields)
}
