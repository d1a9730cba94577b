package main

import "github.com/watermill-inbox/watermill-inbox/tests/internal/compat/payments"

// Package payments does not compile in a release before schema 13, so only this file imports it.
func init() { fills["payments"] = payments.Fill }
