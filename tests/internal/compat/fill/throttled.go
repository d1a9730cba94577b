package main

import "github.com/watermill-inbox/watermill-inbox/tests/internal/compat/throttled"

// Package throttled does not compile in a release before 0022c50e, so only this file imports it.
func init() { fillThrottled = throttled.Fill }
