//go:build extended

package paths_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A result is an entry of the ledger that a function of OnComplete has written.
var completeScenarios = []scenario{
	{
		name:    "A15 OnComplete commits with the message",
		handler: []action{inTurn(complete(writeResult("first")), complete(writeResult("second"), publishResult))},
		then: func(c *cell) {
			c.resend()
			seeResults(c)
			c.see("tenants %s", c.query("SELECT tenant_id FROM outbox_messages WHERE topic = 'results'"))
		},
		want: once(outcome{runs: "a", seen: observations("results [first second]", "tenants [acme]")}),
	},
	{
		name:    "A15 B14 handler fails after OnComplete",
		handler: []action{inTurn(complete(writeResult("a")), decline)},
		then:    seeResults,
		want:    refunded(outcome{runs: "a", seen: "results []"}),
	},
	{
		name:    "A15 handler succeeds late after OnComplete",
		needs:   noTransaction,
		given:   withExpiry,
		handler: []action{inTurn(complete(writeResult("a")), expire)},
		then:    seeResults,
		want:    succeededAndDead.but(outcome{seen: "results []"}),
	},
	{
		name:    "A15 timeout during OnComplete",
		needs:   noTransaction,
		given:   withExpiry,
		handler: []action{complete(expire, writeResult("a"))},
		then:    seeResults,
		want:    once(outcome{runs: "a", seen: "results [a]"}),
	},
	{
		name:    "A15 OnComplete after a takeover",
		needs:   noTransaction,
		given:   unreliable,
		handler: []action{inTurn(complete(mustNotRun), stallThen(succeed)), complete(writeResult("takeover"))},
		running: (*cell).takeOver,
		then:    seeResults,
		want:    once(outcome{runs: "a a", effects: "a a", seen: "results [takeover]"}),
	},
	{
		name:  "A7 A15 conflict in OnComplete",
		needs: noTransaction,
		given: func(c *cell) {
			c.script("a", complete(writeResult("a"), onFirstCall(c.raiseConflict)))
		},
		then: seeResults,
		want: once(outcome{runs: "a", seen: "results [a]"}),
	},
	{
		name:  "A8 A15 connection lost after the commit of OnComplete",
		needs: noTransaction,
		given: loseCompletion(uow.Conn.Commit),
		then:  seeResults,
		want:  once(outcome{runs: "a", seen: observations("lost", "results [a]")}),
	},
	{
		name:  "A8 A15 connection lost before the commit of OnComplete",
		needs: noTransaction,
		given: loseCompletion(uow.Conn.Rollback),
		then:  seeResults,
		want:  once(outcome{runs: "a", seen: observations("lost", "results [a]")}),
	},
	failingCompletion("error", complete(writeResult("a"), fail)),
	failingCompletion("panic", complete(writeResult("a"), crash)),
	failingCompletion("transient error", complete(returns(inbox.ErrLeaseLost))),
	failingCompletion("conflict of another database", complete(returns(errForeignConflict))),
	failingCompletion("invalid output", inTurn(complete(writeResult("a")), func(h *call) error {
		h.output.UUID = "\x00"
		return nil
	})),
	failingCompletion("permanent error", complete(decline)),
	{
		name:  "A15 B14 OnComplete loses its transaction",
		needs: noTransaction,
		given: func(c *cell) {
			withImmediateRetries(c)
			c.script("a", complete(func(h *call) error {
				c.loseTransaction(h)
				return nil
			}))
		},
		want: succeededAndDead,
	},
	{
		name:    "A29 ignored OnComplete without the context",
		needs:   transaction,
		handler: []action{ignoring(completeWithoutContext)},
		then:    all((*cell).seeStates, (*cell).retry),
		want:    once(outcome{runs: "a a", seen: "a retrying(1)"}),
	},
	{
		name:    "A29 leased handler ignores OnComplete without the context",
		needs:   noTransaction,
		handler: []action{ignoring(completeWithoutContext)},
		want:    outcome{runs: "a", effects: "a", states: "a dead"},
	},
	{
		name:    "A29 B14 replaced error of OnComplete without the context",
		handler: []action{decliningAfter(completeWithoutContext)},
		want:    outcome{runs: "a", states: "a dead"},
	},
	{
		name:  "A29 OnComplete ignores a nested call with the handler's context",
		needs: noTransaction,
		handler: []action{func(h *call) error {
			handlerCtx := h.msg.Context()
			return middleware.OnComplete(handlerCtx, func(context.Context) error {
				_ = middleware.OnComplete(handlerCtx, func(context.Context) error { return nil })
				return nil
			})
		}},
		want: succeededAndDead,
	},
	{
		name:    "A15 error reply after OnComplete",
		needs:   noTransaction,
		handler: []action{inTurn(complete(mustNotRun), replyWithError)},
		then:    func(c *cell) { c.see("%s", c.query("SELECT topic FROM outbox_messages WHERE topic = 'replies'")) },
		want:    once(outcome{runs: "a", events: none, seen: "[replies]"}),
	},
	{
		name:    "A15 F5 erasure before OnComplete",
		needs:   noTransaction,
		handler: []action{inTurn(complete(mustNotRun), stallThen(succeed))},
		running: (*cell).erase,
		then:    resendErased,
		want:    outcome{runs: "a", effects: "a", states: "a canceled"},
	},
	{
		name: "A15 F5 OnComplete erases its message",
		handler: []action{complete(writeResult("a"), func(h *call) error {
			_, err := h.inbox.Erase(h.msg.Context(), inbox.Erasure{MessageID: "a"})
			return err
		})},
		then: all(resendErased, seeResults),
		want: once(outcome{runs: "a", seen: "results [a]"}),
	},
}

// failingCompletion returns a scenario in which the remote call succeeds, and act keeps its result from committing.
func failingCompletion(cause string, act action) scenario {
	return scenario{
		name:    "A15 B14 OnComplete fails with " + cause,
		needs:   noTransaction,
		handler: always(act),
		then:    seeResults,
		want:    succeededAndDead.but(outcome{seen: "results []"}),
	}
}

// complete passes the actions to OnComplete. Their call has the context and the transaction of that function.
func complete(actions ...action) action {
	return func(h *call) error {
		return middleware.OnComplete(h.msg.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			if err != nil {
				return err
			}

			inside := *h
			inside.tx = tx
			inside.msg = h.msg.Copy()
			inside.msg.SetContext(ctx)
			return inTurn(actions...)(&inside)
		})
	}
}

func withImmediateRetries(c *cell) {
	c.config.Retry.Tries = 3
	c.config.Retry.Interval = time.Millisecond
}

func completeWithoutContext(h *call) error {
	return middleware.OnComplete(context.Background(), func(context.Context) error { return mustNotRun(h) })
}

// inTurn combines actions. The first error ends the call.
func inTurn(actions ...action) action {
	return func(h *call) error {
		for _, act := range actions {
			if err := act(h); err != nil {
				return err
			}
		}
		return nil
	}
}

func writeResult(name string) action {
	return func(h *call) error { return h.write(h.msg.Context(), "result", name) }
}

func publishResult(h *call) error {
	return h.outbox.Publisher().Publish("results", message.NewMessageWithContext(h.msg.Context(), watermill.NewUUID(), nil))
}

func replyWithError(h *call) error {
	reply := message.NewMessageWithContext(h.msg.Context(), watermill.NewUUID(), nil)
	reply.Metadata.Set("_watermill_requestreply_has_error", "1")
	return h.outbox.Publisher().Publish("replies", reply)
}

func mustNotRun(h *call) error {
	h.see("the function of OnComplete has run")
	return nil
}

func seeResults(c *cell) {
	c.see("results %s", c.query("SELECT id FROM ledger WHERE kind = 'result' ORDER BY position"))
}

type expiryKey struct{}

// withExpiry gives the first delivery a time limit like that of Watermill's Timeout, which only expire ends.
func withExpiry(c *cell) {
	c.around = append(c.around, func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx, cancel := context.WithCancel(msg.Context())
			defer cancel()

			msg.SetContext(context.WithValue(ctx, expiryKey{}, cancel))
			return next(msg)
		}
	})
}

func expire(h *call) error {
	h.msg.Context().Value(expiryKey{}).(context.CancelFunc)()
	return nil
}

// loseCompletion replaces the first commit of a result with end, and then reports a broken connection.
func loseCompletion(end func(uow.Conn, context.Context) error) func(*cell) {
	return func(c *cell) {
		unreliable(c)
		commit := func(conn uow.Conn) error {
			c.see("lost")
			return errors.Join(driver.ErrBadConn, end(conn, c.t.Context()))
		}

		var first sync.Once
		c.script("a", complete(writeResult("a"), func(h *call) error {
			first.Do(func() { h.link.breaks.Store(&breakage{after: h, commit: commit}) })
			return nil
		}))
	}
}
