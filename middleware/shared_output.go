package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/output"
)

// errOutputTogether marks a failure to insert the output of a shared transaction together. It does
// not identify a message, so the handlers run again with one insert each.
var errOutputTogether = errors.New("the returned messages could not be inserted together")

// separateOutputFor is how long a handler's output is inserted per message after such a failure.
// The cause may recur in every transaction, and each failure repeats the handlers.
const separateOutputFor = time.Minute

func (s *sharer) separateOutput() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outputRest = time.Now().Add(separateOutputFor)
}

// bufferOutput lets the outbox buffer the returned messages until [sharedTx.flush]. It requires a
// store that blocks a handler's commit, which would lose the buffered messages.
func (t *sharedTx) bufferOutput(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cfg.Outbox != nil && !t.apart && !time.Now().Before(t.outputRest) {
		t.output = &output.Shared{Transaction: ctx, Outbox: t.cfg.Outbox}
	}
}

// call runs the handler, and passes the messages that it returns to the outbox if there is one.
func (t *sharedTx) call(ctx context.Context, msg *message.Message) ([]*message.Message, error) {
	produced, err := t.next(msg)
	if err != nil || t.cfg.Outbox == nil {
		return produced, err
	}
	if t.output != nil {
		ctx = &output.Context{Context: ctx, Shared: t.output}
	}
	return nil, stage(ctx, t.cfg.Outbox, produced)
}

// flush inserts the buffered output. Before the last handler has run, it does so only if the buffer
// is full.
//
// If a handler has run ROLLBACK, the insert would commit by itself. The last flush therefore follows
// the store's end function, and an earlier flush uses a savepoint. Both fail outside a transaction.
func (t *sharedTx) flush(last bool) (err error) {
	switch {
	case t.output == nil || t.output.Buffer == nil:
	case last:
		err = t.output.Buffer.Flush()
	case t.output.Buffer.Full():
		err = t.work.Do(t.output.Transaction, func(context.Context) error { return t.output.Buffer.Flush() })
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errOutputTogether, err)
	}
	return nil
}
