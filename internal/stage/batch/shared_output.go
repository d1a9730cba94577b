package batch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
)

// This file inserts the messages that the handlers of a shared transaction return. If possible, the outbox buffers
// them and inserts them together.

// errBufferedOutput marks a failure to insert the output of a shared transaction together. It does
// not identify a message, so the handlers run again with one insert each.
//
// Besides a failed insert, the causes are:
//   - A returned message is a duplicate.
//   - A handler cancels or reschedules a message that an earlier handler returned.
//   - A handler writes to the outbox after an earlier one returned a message with an ordering key. A derived key
//     counts only if the later message has it too.
var errBufferedOutput = errors.New("the returned messages could not be inserted together")

// enableOutputBuffer sets t.output, which lets the outbox buffer the returned messages until [sharedTx.flushOutput]. A
// handler that committed the transaction would lose the buffered messages. Only a store that inserts all inbox rows
// together blocks such a commit, so nothing is buffered if t.insertsRowsSingly is set.
//
// The outbox itself decides whether to buffer, and leaves t.output.Buffer nil if it does not. A buffered insert runs
// after later handlers, so the outbox declines if their search_path or SET LOCAL could affect that insert:
//   - The process runs no forwarder, and the dialect does not name the schema.
//   - The outbox store is wrapped.
//   - The table has a trigger, a rule, row-level security, partitions, an added column or check
//     constraint, or a computed default. Transactions detect such a change after one second.
func (t *sharedTx) enableOutputBuffer(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.cfg.Outbox == nil || t.insertsRowsSingly {
		return
	}
	if time.Now().Before(t.unbufferedOutputUntil) { // a recent transaction has failed with errBufferedOutput
		return
	}

	t.output = &output.Shared{Transaction: ctx, Outbox: t.cfg.Outbox}
}

// callHandler runs the handler, and passes the messages that it returns to the outbox if there is one.
func (t *sharedTx) callHandler(ctx context.Context, msg *message.Message) ([]*message.Message, error) {
	produced, err := t.next(msg)
	if err != nil {
		return produced, err
	}
	if t.cfg.Outbox == nil {
		return produced, nil
	}

	// This context offers the buffer to the outbox, which otherwise inserts the messages immediately.
	if t.output != nil {
		ctx = &output.Context{Context: ctx, Shared: t.output}
	}
	return nil, single.InsertOutput(ctx, t.cfg.Outbox, produced)
}

// flushOutput inserts the buffered output after the last handler has run.
func (t *sharedTx) flushOutput() error {
	if t.output == nil || t.output.Buffer == nil {
		return nil
	}

	if err := t.output.Buffer.Flush(); err != nil {
		return fmt.Errorf("%w: %w", errBufferedOutput, err)
	}
	return nil
}

// flushOutputIfFull inserts the buffered output between two handlers, if the buffer is full.
func (t *sharedTx) flushOutputIfFull() error {
	if t.output == nil || t.output.Buffer == nil || !t.output.Buffer.Full() {
		return nil
	}

	// If a handler has run ROLLBACK, the connection has no transaction, and the insert would commit immediately, for
	// messages that are not processed. The nested call of Do prevents that, because its savepoint fails outside a
	// transaction.
	err := t.work.Do(t.output.Transaction, func(context.Context) error {
		return t.output.Buffer.Flush()
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errBufferedOutput, err)
	}
	return nil
}

// unbufferedOutputPeriod is how long a handler's output is inserted per message after an errBufferedOutput.
// The cause may recur in every transaction, and each failure repeats the handlers.
const unbufferedOutputPeriod = time.Minute

// suspendOutputBuffering makes enableOutputBuffer do nothing for the next unbufferedOutputPeriod.
//
// handleTogether calls it when the buffered output has failed a shared transaction in which no message failed.
func (s *sharedStage) suspendOutputBuffering() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unbufferedOutputUntil = time.Now().Add(unbufferedOutputPeriod)
}
