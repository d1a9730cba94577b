package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/inprocess"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

// This file publishes to a GoChannel, which stores nothing. A row stays leased until the channel's handlers with an
// inbox have acked its message, so that a crash or a shutdown cannot lose it.

const (
	// maxLateRows limits the memory and the lease renewals that one topic's slow handlers can cause.
	maxLateRows = 1000

	// stoppingDelay postpones a row whose handler is stopping. Without it, the forwarder would claim and release that
	// row continuously until the shutdown reaches the forwarder.
	stoppingDelay = time.Second
)

var errHandlersBehind = Busy(errors.New("outboxstore: the handlers on the GoChannel have not acked the topic's earlier messages"))

// audienceOf returns the handlers that must ack the row's message.
//
// RunOnce waits for none. It renews no lease during a delivery, and its caller may be the one to unblock a handler.
func (s *forwarderSession) audienceOf(row *queue.Row) inprocess.Audience {
	if !s.awaitsAcks {
		return inprocess.Audience{}
	}
	return inprocess.AudienceOf(s.f.publisherLayers, row.Envelope.Topic)
}

// deliverToAudience publishes a row, and leaves its result to the acks of audience.
func (s *forwarderSession) deliverToAudience(ctx context.Context, row *queue.Row, audience inprocess.Audience) queue.Result {
	if s.engine.LateRows(row.Envelope.Topic) >= maxLateRows {
		return s.judge(ctx, row, errHandlersBehind)
	}

	acks := audience.Expect(row.Envelope.Message.UUID)
	result := s.judge(ctx, row, s.f.publish(ctx, row))
	if result.Action != queue.Complete {
		acks.Forget()
		return result
	}

	return queue.Awaited(func(ctx context.Context) queue.Result {
		defer acks.Forget()

		outcome := acks.Wait(ctx, s.f.cfg.PublishTimeout)
		if outcome == inprocess.Unacked {
			return queue.Released()
		}

		if outcome == inprocess.Dropped {
			var noCause error
			logNotReceived.LogRepeating(s.f.cfg.Logger, noCause, s.f.telemetry.LogFields(row))
		}
		return queue.Completed()
	})
}
