package pipeline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	// pauseWriteTimeout limits the write of a requested pause. A subscriber's transaction may hold the only connection.
	pauseWriteTimeout = 5 * time.Second
	// pauseTakesEffectIn is the time within which every process obeys a new pause.
	pauseTakesEffectIn = 5 * time.Second
)

// PauseStore is an inbox store that can pause a consumer.
type PauseStore interface {
	Pause(ctx context.Context, p inbox.Pause) (changed bool, err error)
}

// pauseIfRequested pauses the consumer of msg if err comes from middleware.PauseFor. It returns the error with which the
// run fails, which requests no further pause. It must be called after the run's rollback. p may be nil.
func (p *Pause) pauseIfRequested(msg *message.Message, err error) error {
	if p == nil || err == nil {
		return err
	}

	var request delivery.RetryRequest
	if !errors.As(err, &request) || !request.PausesConsumer {
		return err
	}

	// The pause must commit even if the handler has used up its time limit.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(msg.Context())), pauseWriteTimeout)
	defer cancel()

	pause := inbox.Pause{Name: p.Consumer(msg), Reason: "requested by its handler", Until: time.Now().Add(request.Delay)}
	if _, pauseErr := p.Store.Pause(ctx, pause); pauseErr != nil {
		// Only the text of pauseErr is kept, because its kind must not decide whether the handler's failure counts.
		err = fmt.Errorf("%w (the consumer was not paused: %s)", err, pauseErr.Error())
		return delivery.RetryRequest{Err: err, Delay: request.Delay}
	}

	// The message waits only until no other process can start it. The pause does the rest of the waiting, so an
	// operator who resumes the consumer also releases this message.
	return delivery.RetryRequest{Err: err, Delay: min(request.Delay, pauseTakesEffectIn)}
}
