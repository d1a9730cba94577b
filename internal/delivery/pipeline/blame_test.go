package pipeline

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestReconcile(t *testing.T) {
	declined := errors.New("declined")
	outage := MarkAsLibraryError(inbox.ErrStore)
	timeout := MarkAsLibraryError(fmt.Errorf("%w: %w", inbox.ErrInterrupted, context.DeadlineExceeded))

	after := func(runErr error) delivery.Verdict {
		return delivery.Verdict{Calls: delivery.Calls{Started: true, LastErr: runErr}}
	}
	failedThenTimedOut := delivery.Verdict{Calls: delivery.Calls{Started: true, Failed: true, LastErr: timeout}}

	type end string
	const (
		acked     end = "acked"
		counted   end = "counted"
		uncounted end = "uncounted"
	)

	for name, test := range map[string]struct {
		result tryResult
		want   end
		rerun  delivery.Rerun
	}{
		"a failure is returned": {
			result: tryResult{returned: declined, verdict: after(declined)},
			want:   counted,
		},
		"an outage is returned": {
			result: tryResult{returned: outage, verdict: after(outage)},
			want:   uncounted,
		},
		"an outage is replaced": {
			result: tryResult{returned: declined, verdict: after(outage)},
			want:   uncounted,
			rerun:  delivery.InterruptionReplaced,
		},
		"an outage is dropped": {
			result: tryResult{verdict: after(outage)},
			want:   uncounted,
			rerun:  delivery.InterruptionDropped,
		},
		"a poison queue drops an outage": {
			result: tryResult{verdict: after(outage), isPoisoned: true},
			want:   acked,
		},
		"a nack is replaced": {
			result: tryResult{returned: declined, verdict: after(ErrNacked)},
			want:   uncounted,
		},
		"a breaker rejects the message": {
			result: tryResult{returned: gobreaker.ErrOpenState},
			want:   counted,
		},
		"a breaker rejects the message after an outage": {
			result: tryResult{returned: gobreaker.ErrOpenState, followsOutage: true},
			want:   uncounted,
			rerun:  delivery.InterruptionReplaced,
		},
		"a middleware's timeout interrupts a retry": {
			result: tryResult{returned: context.DeadlineExceeded, verdict: failedThenTimedOut},
			want:   counted,
		},
		"the delivery's timeout interrupts a retry": {
			result: tryResult{returned: context.DeadlineExceeded, verdict: failedThenTimedOut, isCanceled: true},
			want:   uncounted,
			rerun:  delivery.InterruptionReplaced,
		},
		"a middleware returns the transient error of its own call": {
			result: tryResult{returned: inbox.ErrStore},
			want:   counted,
		},
		"a middleware shares the outage of another delivery's run": {
			result: tryResult{returned: outage},
			want:   uncounted,
		},
	} {
		t.Run(name, func(t *testing.T) {
			rerun, err := test.result.reconcile()

			got := counted
			if err == nil {
				got = acked
			} else if inbox.Transient(err) {
				got = uncounted
			}
			require.Equal(t, test.want, got)
			require.Equal(t, test.rerun, rerun)
		})
	}
}

// Otherwise the canceled retries behind Watermill's Timeout could excuse an open breaker indefinitely.
func TestB6_CanceledRetryIsNoOutage(t *testing.T) {
	for cause, excused := range map[error]bool{context.Canceled: false, context.DeadlineExceeded: true} {
		s := Stages{Outages: new(Outages)}
		msg := message.NewMessage("a", nil)
		d := delivery.New(msg, delivery.Pipeline{})
		err := fmt.Errorf("%w: %w", inbox.ErrInterrupted, cause)
		d.EndCall(d.BeginCall(msg), err)
		_, err = s.endTry(d, msg, nil, err)
		require.True(t, inbox.Transient(err))

		d.EnterMiddlewares()
		_, err = s.endTry(d, msg, nil, gobreaker.ErrOpenState)
		require.Equal(t, excused, inbox.Transient(err), cause)
	}
}
