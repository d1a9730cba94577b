// Package webhook receives events over HTTP, and stores them in the durable inbox before it responds.
package webhook
