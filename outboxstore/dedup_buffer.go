package outboxstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
)

// This file reduces the number of insert statements in a shared transaction, in which one transaction handles several
// messages. The messages that the handlers return are buffered, and the middleware flushes the buffer between handlers
// or before the commit.
//
// Buffering must not change the result. If the result might differ, Flush fails. The middleware then rolls back and
// runs the handlers again without a buffer, so the errors below do not fail a message.

// sharedTxBuffer buffers the messages that the handlers of a shared transaction return, so that they are
// inserted together. It implements [output.Buffer].
//
// The buffer is never flushed while a handler runs, because the handler could roll the rows back to a savepoint. A
// later handler therefore works on a table that lacks the buffered messages. That matters if it inserts a message that
// overtakes or duplicates a buffered one, or cancels or reschedules a buffered one. Flush detects these cases and
// fails.
type sharedTxBuffer struct {
	dedup *sqlDedup
	txCtx context.Context // carries the shared transaction, and no other values

	payloadBytes int
	reservedSeq  int64 // a sequence number reserved before the first message with an application's ordering key, or 0

	mu          sync.Mutex // other transactions can invalidate the buffer
	envelopes   []Envelope
	derivedKeys map[string]bool // the derived ordering keys of envelopes
	flushErr    error
}

var (
	errOutputOvertaken = errors.New("outboxstore: a handler wrote to the outbox after another had returned a message with an ordering key")
	errOutputDuplicate = errors.New("outboxstore: a returned message is a duplicate")
	errOutputAmended   = errors.New("outboxstore: a returned message was canceled or rescheduled before it was inserted")
)

// openSharedTxBuffers holds the *sharedTxBuffer of every open transaction. It is global because a handler
// can cancel a message through any Store and any context.
var openSharedTxBuffers sync.Map

// invalidateBuffersContaining is called before a message is canceled or rescheduled. A buffered message is not in the
// table yet, so the amendment would miss it, and Flush would later insert it unchanged. invalidateBuffersContaining
// therefore makes Flush fail for every buffer that holds a message with the amendment's topic and ID.
func invalidateBuffersContaining(a amendment) {
	isAmended := func(e Envelope) bool { return e.Topic == a.topic && e.Message.UUID == a.messageID }

	for key := range openSharedTxBuffers.Range {
		buf := key.(*sharedTxBuffer)
		buf.mu.Lock()
		if slices.ContainsFunc(buf.envelopes, isAmended) {
			buf.flushErr = errOutputAmended
		}
		buf.mu.Unlock()
	}
}

// invalidateOvertakenBuffers is called before envelopes are inserted. It makes Flush fail for every buffer that holds
// an earlier message with one of their derived ordering keys. Only this process adds rows with those keys to its
// transactions, so Flush needs no statement to detect them.
func (d *sqlDedup) invalidateOvertakenBuffers(envelopes []Envelope) {
	for entry := range openSharedTxBuffers.Range {
		buf := entry.(*sharedTxBuffer)
		if buf.dedup.db.Work() != d.db.Work() {
			continue
		}

		buf.mu.Lock()
		if slices.ContainsFunc(envelopes, func(e Envelope) bool { return buf.derivedKeys[e.OrderingKey] }) {
			buf.flushErr = errOutputOvertaken
		}
		buf.mu.Unlock()
	}
}

// openBuffer returns the buffer of the shared transaction in ctx. The first call creates the buffer, stores it in
// ctx.Shared, and lists it in [openSharedTxBuffers] until the transaction ends. The result is nil if buffering is
// unsupported or unsafe, and the caller then inserts the messages immediately.
func (d *sqlDedup) openBuffer(ctx *output.Context) *sharedTxBuffer {
	if !d.sql.canBuffer {
		return nil
	}

	tx := ctx.Shared.Transaction

	// An unqualified table name depends on search_path, which a later handler may change before the flush. Buffer only
	// if the name is qualified, and with the same schema for this handler as for the flush.
	schema := d.outboxSchema(ctx)
	if schema == "" || schema != d.outboxSchema(tx) {
		return nil
	}

	if buf, ok := ctx.Shared.Buffer.(*sharedTxBuffer); ok {
		return buf
	}

	// A failed check is not the fault of this handler's message, because an insert without the buffer needs no check.
	// Store the error for Flush, whose failure makes the handlers run again without a buffer.
	unmodified, checkErr := d.isTableUnmodified(ctx, schema)
	if checkErr == nil && !unmodified {
		return nil
	}

	// Flush inserts the messages of all handlers, so its context gets the transaction, but none of the first message's
	// values, such as its trace, correlation ID and tenant.
	withoutValues := ctxvalue.WithValuesOf(tx, context.Background())
	buf := &sharedTxBuffer{dedup: d, txCtx: uowapi.Attach(withoutValues, tx), derivedKeys: map[string]bool{}, flushErr: checkErr}

	// Without this hook, the buffer would stay in openSharedTxBuffers indefinitely. If the hook cannot be registered,
	// do not buffer.
	if err := backend.Of(d.db.Work()).AfterEnd(tx, func(bool) { openSharedTxBuffers.Delete(buf) }); err != nil {
		return nil
	}

	openSharedTxBuffers.Store(buf, nil)
	ctx.Shared.Buffer = buf
	return buf
}

// tableCheck is a cached result of [sqlDedup.isTableUnmodified].
type tableCheck struct {
	unmodified bool
	expiresAt  time.Time
}

// tableCheckTTL is short, because a migration can modify the table while handlers run.
const tableCheckTTL = time.Second

// isTableUnmodified reports whether the outbox table in schema is as the migrations created it, and whether the role
// may use its sequence. A trigger, a row-level security policy or an added column is a modification.
//
// An insert into a modified table may depend on transaction settings, such as those of SET LOCAL. A later handler can
// change the settings before the flush, so such a table gets no buffer.
//
// The statement examines the table that ctx resolves to. schema is only the key under which the answer is cached, for
// [tableCheckTTL].
func (d *sqlDedup) isTableUnmodified(ctx context.Context, schema string) (bool, error) {
	cached, _ := d.tableChecks.Load(schema)
	if check, ok := cached.(tableCheck); ok && time.Now().Before(check.expiresAt) {
		return check.unmodified, nil
	}

	check := tableCheck{expiresAt: time.Now().Add(tableCheckTTL)}
	err := d.db.Each(ctx, "is_table_unmodified", nil, func(scan sqlrun.Scan) error { return scan(&check.unmodified) })
	if err != nil {
		return false, err
	}

	d.tableChecks.Store(schema, check)
	return check.unmodified, nil
}

// outboxSchema returns the schema that qualifies the outbox table in the transaction of ctx. It
// returns "" if the name is unqualified, or if there is no transaction.
func (d *sqlDedup) outboxSchema(ctx context.Context) string {
	conn, err := backend.Of(d.db.Work()).StoreConn(ctx)
	if err != nil {
		return ""
	}

	if pinned, ok := conn.(output.SchemaPinner); ok {
		return pinned.OutboxSchema()
	}
	return d.db.Work().Dialect().Names().Schema
}

// add validates the envelopes of one handler, and buffers copies of them with their final metadata. It may overwrite
// the elements of envelopes with those copies, and may draw a number from the outbox's sequence.
func (buf *sharedTxBuffer) add(ctx context.Context, envelopes []Envelope) error {
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return err
	}

	envelopes = withInheritedTenants(ctx, withDelays(ctx, envelopes))
	if err := buf.dedup.table.validateEnvelopes(ctx, envelopes); err != nil {
		return err
	}
	envelopes = withDerivedOrderingKeys(ctx, envelopes)

	// Before the first message with an application's ordering key, draw a sequence number. Flush can then tell
	// whether the transaction has inserted a message since, which might overtake the buffered one.
	var reserveErr error
	hasKey := func(e Envelope) bool { return e.OrderingKey != "" && !isDerivedOrderingKey(e.OrderingKey) }
	if buf.reservedSeq == 0 && slices.ContainsFunc(envelopes, hasKey) {
		const numbersToDraw = 1
		reserveErr = buf.dedup.db.Each(ctx, "reserve_numbers", []any{numbersToDraw}, func(scan sqlrun.Scan) error {
			return scan(&buf.reservedSeq)
		})
	}

	for _, e := range envelopes {
		buf.payloadBytes += len(e.Message.Payload)
	}

	for i, e := range envelopes {
		// The next handler may reuse a payload's memory, so a buffered message needs its own copy. A full buffer is
		// flushed before the next handler runs, which makes that copy unnecessary.
		if buf.payloadBytes < chunkBytes {
			e = e.clone()
		} else {
			e = e.cloneSharingPayload()
		}

		// Flush runs without this handler's context, so resolve now what depends on it.
		e.DueAt = e.effectiveDueAt()
		e.Message.Metadata = metadataToStore(ctx, e.Message)
		e.Message.SetContext(context.Background())
		envelopes[i] = e
	}

	buf.mu.Lock()
	defer buf.mu.Unlock()

	buf.envelopes = append(buf.envelopes, envelopes...)
	for _, e := range envelopes {
		if isDerivedOrderingKey(e.OrderingKey) {
			buf.derivedKeys[e.OrderingKey] = true
		}
	}

	// A failed reservation is not the fault of this handler's message, because an insert without the buffer needs
	// none. Leave the error for Flush.
	if buf.flushErr == nil {
		buf.flushErr = reserveErr
	}

	return nil
}

// Full reports whether the middleware must flush before the next handler runs. That is the case when the buffer fills
// one insert statement, or when Flush is certain to fail, so that further handlers would run in vain.
func (buf *sharedTxBuffer) Full() bool {
	buf.mu.Lock()
	defer buf.mu.Unlock()
	return buf.flushErr != nil || len(buf.envelopes) >= chunkRows || buf.payloadBytes >= chunkBytes
}

// Flush inserts the buffered messages and empties the buffer. It fails if the result could differ from inserting each
// message when its handler returned it. The caller must then roll back.
func (buf *sharedTxBuffer) Flush() error {
	buf.mu.Lock()
	envelopes := buf.envelopes
	reservedSeq := buf.reservedSeq
	err := buf.flushErr
	buf.envelopes = nil
	clear(buf.derivedKeys)
	buf.payloadBytes = 0
	buf.reservedSeq = 0
	buf.mu.Unlock()

	if err != nil {
		return err
	}

	// Messages of an ordering key are published in sequence order. A row that this transaction inserted after a keyed
	// message was buffered has a lower number than that message will get, and could overtake it. Every insert draws a
	// number, even by a trigger or plain SQL, so the last number drawn must still be the reserved one.
	//
	// The statement read_last_number returns the sequence number that this connection drew last.
	if reservedSeq != 0 {
		var last int64
		err := buf.dedup.db.Each(buf.txCtx, "read_last_number", nil, func(scan sqlrun.Scan) error { return scan(&last) })
		if err != nil {
			return wrap("append", err)
		}

		if last != reservedSeq {
			return errOutputOvertaken
		}
	}

	results, err := buf.dedup.append(buf.txCtx, envelopes)
	if err != nil {
		return err
	}

	// The stored row of a duplicate may come from a later handler. Without the buffer, the buffered
	// message would have been inserted first, and the later one would have been the duplicate. Only a
	// run without the buffer can also tell which handler has caused a conflict.
	if slices.ContainsFunc(results, func(r Result) bool { return r.Outcome != Enqueued }) {
		return errOutputDuplicate
	}

	return nil
}
