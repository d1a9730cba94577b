package router

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// This file implements Config.Strict and Config.AcceptWarnings.

func (c Config) policy() *logline.Policy {
	policy := &logline.Policy{Strict: c.Strict}
	for _, name := range c.AcceptWarnings {
		policy.Accepted = append(policy.Accepted, eventName(name))
	}
	return policy
}

func eventName(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

// applyPolicy attaches policy to the loggers in c, and returns logger with policy attached. It must
// run after setDefaults.
func (c *Config) applyPolicy(policy *logline.Policy, logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	c.Accepted.Logger, c.Forwarder.Logger = policy.Attach(c.Accepted.Logger), policy.Attach(c.Forwarder.Logger)
	return policy.Attach(logger)
}
