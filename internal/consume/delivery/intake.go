package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
)

// IntakeOptions are extra arguments for the inbox store's Accept method, if throttle.Intake calls it.
type IntakeOptions struct {
	// Target is the consumer to whose envelope the options apply.
	Target      string
	Intake      rowformat.Intake
	KafkaValues string
	// Stored is set if the inbox has delivered the message to the intake, so it may have been dead there.
	Stored bool
	// HoldsRow is set if the transaction has marked the intake's inbox row as processed.
	HoldsRow bool
}

// IntakeClaim is implemented by the claim of an inbox subscriber.
type IntakeClaim interface {
	// Return calls publish, which sends a message from an intake back to a broker. The intake does not skip that
	// message, even if it arrives before this delivery has ended.
	Return(ctx context.Context, publish func() error) error
}
