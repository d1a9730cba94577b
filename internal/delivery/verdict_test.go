package delivery

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestVerdict(t *testing.T) {
	declined := errors.New("declined")
	doubtful := DoubtIntake.Attach(declined)
	outer := errors.New("a middleware failed")
	msg := message.NewMessage("a", nil)
	otherPart := message.NewMessage("a", nil)

	// runUnit is a run without a pipeline, and stopCall a call that a stage stops before the unit.
	runUnit := func(d *Delivery, err error) { d.LeaveUnit(d.EnterUnit(msg), err) }
	stopCall := func(d *Delivery, msg *message.Message, err error) { d.EndCall(d.BeginCall(msg), err) }

	for name, test := range map[string]struct {
		steps func(*Delivery)
		want  Verdict
	}{
		"a call and its unit are one run": {
			func(d *Delivery) {
				call := d.BeginCall(msg)
				runUnit(d, nil)
				d.EndCall(call, nil)
				require.Len(t, d.journal.runs, 1)
			},
			Verdict{Outcome: Handled, SucceededInside: true, EverSucceeded: true, Calls: Calls{Started: true, Succeeded: true}},
		},
		"a duplicate is not handled": {
			func(d *Delivery) {
				run := d.EnterUnit(msg)
				d.RecordSkip(msg)
				d.LeaveUnit(run, nil)
			},
			Verdict{Outcome: Duplicate, SucceededInside: true, EverSucceeded: true},
		},
		"the unit skips a copy of the message": {
			func(d *Delivery) {
				run := d.EnterUnit(msg)
				d.RecordSkip(msg.Copy())
				d.LeaveUnit(run, nil)
			},
			Verdict{Outcome: Duplicate, SucceededInside: true, EverSucceeded: true},
		},
		"an inner unit ignores the message": {
			func(d *Delivery) {
				outerUnit := d.EnterUnit(msg)
				d.LeaveUnitIgnored(d.EnterUnit(msg))
				d.LeaveUnit(outerUnit, nil)
			},
			Verdict{Outcome: Ignored},
		},
		"a run is handled after a skipped one": {
			func(d *Delivery) {
				d.RecordSkip(msg)
				runUnit(d, nil)
			},
			Verdict{Outcome: Handled, SucceededInside: true, EverSucceeded: true},
		},
		"the commit fails after a skip": {
			func(d *Delivery) {
				run := d.EnterUnit(msg)
				d.RecordSkip(msg)
				d.LeaveUnit(run, declined)
			},
			Verdict{Outcome: Failed, Cause: declined, FailedInside: true, EverSucceeded: true, PassedOn: true},
		},
		"a concurrent success keeps an error": {
			func(d *Delivery) {
				slow := d.BeginCall(otherPart)
				stopCall(d, msg, inbox.ErrStore)
				d.EndCall(slow, nil)
			},
			Verdict{Calls: Calls{Started: true, LastErr: inbox.ErrStore, Succeeded: true}},
		},
		"a middleware fails after a duplicate": {
			func(d *Delivery) {
				d.RecordSkip(msg)
				d.Conclude(Failed, outer)
			},
			Verdict{Outcome: Failed, Cause: outer, SucceededInside: true, EverSucceeded: true},
		},
		"a middleware replaces the error": {
			func(d *Delivery) {
				runUnit(d, declined)
				d.Conclude(Failed, outer)
			},
			Verdict{Outcome: Failed, Cause: outer, FailedInside: true, PassedOn: true},
		},
		"a retry begins": {
			func(d *Delivery) {
				call := d.BeginCall(msg)
				runUnit(d, declined)
				d.EndCall(call, declined)
				d.EnterMiddlewares()
			},
			Verdict{PassedOn: true},
		},
		"a retry is stopped before the middlewares": {
			func(d *Delivery) {
				stopCall(d, msg, declined)
				d.BeginTry()
			},
			Verdict{Calls: Calls{Started: true, LastErr: declined, Failed: true}},
		},
		"a late run fails after a success": {
			func(d *Delivery) {
				late := d.EnterUnit(msg)
				runUnit(d, nil)
				d.LeaveUnit(late, declined)
			},
			Verdict{Outcome: Failed, Cause: declined, FailedInside: true, EverSucceeded: true, PassedOn: true},
		},
		"a run of an earlier try succeeds after a failure": {
			func(d *Delivery) {
				late := d.EnterUnit(msg)
				d.EnterMiddlewares()
				runUnit(d, declined)
				d.LeaveUnit(late, nil)
			},
			Verdict{Outcome: Handled, SucceededInside: true, EverSucceeded: true, PassedOn: true},
		},
		"an open call has no error": {
			func(d *Delivery) {
				stopCall(d, msg, declined)
				d.BeginCall(msg)
			},
			Verdict{Calls: Calls{Started: true, Failed: true}},
		},
		"an interruption follows a success": {
			func(d *Delivery) {
				stopCall(d, msg, nil)
				stopCall(d, msg, inbox.ErrInterrupted)
			},
			Verdict{Calls: Calls{Started: true, LastErr: inbox.ErrInterrupted, Succeeded: true}},
		},
		"a paused part succeeds later": {
			func(d *Delivery) {
				stopCall(d, msg, ErrPaused)
				stopCall(d, msg, nil)
			},
			Verdict{Calls: Calls{Started: true, Succeeded: true}},
		},
		"another part succeeds after a pause": {
			func(d *Delivery) {
				stopCall(d, msg, ErrPaused)
				stopCall(d, otherPart, nil)
			},
			Verdict{Calls: Calls{Started: true, Succeeded: true, Paused: true}},
		},
		"an interruption keeps the doubt": {
			func(d *Delivery) {
				runUnit(d, doubtful)
				runUnit(d, inbox.ErrInterrupted)
			},
			Verdict{Outcome: Failed, Cause: inbox.ErrInterrupted, FailedInside: true, PassedOn: true, Doubt: DoubtIntake},
		},
		"a plain failure replaces the doubt": {
			func(d *Delivery) {
				runUnit(d, doubtful)
				runUnit(d, declined)
			},
			Verdict{Outcome: Failed, Cause: declined, FailedInside: true, PassedOn: true},
		},
		"a failure after the handler has returned nil": {
			func(d *Delivery) {
				run := d.EnterUnit(msg)
				d.RecordReturnedNil()
				d.LeaveUnit(run, declined)
			},
			Verdict{Outcome: Failed, Cause: declined, FailedInside: true, PassedOn: true, Doubt: DoubtReturnedNil},
		},
		"a later run forgets that the handler has returned nil": {
			func(d *Delivery) {
				d.RecordReturnedNil()
				runUnit(d, declined)
			},
			Verdict{Outcome: Failed, Cause: declined, FailedInside: true, PassedOn: true},
		},
		"an error keeps its first doubt": {
			func(d *Delivery) { runUnit(d, DoubtOrigin.Attach(doubtful)) },
			Verdict{Outcome: Failed, Cause: doubtful, FailedInside: true, PassedOn: true, Doubt: DoubtIntake},
		},
		"a refusal is no failure of the handler": {
			func(d *Delivery) { d.RefuseRun(msg, declined) },
			Verdict{Outcome: Failed, Cause: declined, Doubt: DoubtRefused},
		},
		"a rehearsal leaves no trace": {
			func(d *Delivery) {
				forget := d.Checkpoint()
				runUnit(d, doubtful)
				forget()
			},
			Verdict{},
		},
		"an earlier delivery leaves no outcome": {(*Delivery).MarkPassedOn, Verdict{PassedOn: true}},
	} {
		t.Run(name, func(t *testing.T) {
			d := new(Delivery)

			test.steps(d)

			require.Equal(t, test.want, d.Verdict())
		})
	}
}

func TestEndlessTriesRetainFewRuns(t *testing.T) {
	d := new(Delivery)
	msg := message.NewMessage("a", nil)
	d.LeaveUnit(d.EnterUnit(msg), nil)
	d.LeaveUnit(d.EnterUnit(msg), DoubtIntake.Attach(errors.New("aborted")))

	for range 1000 {
		d.LeaveUnit(d.EnterUnit(msg), inbox.ErrStore)
		d.EnterMiddlewares()
	}

	require.Len(t, d.journal.runs, 3)
	require.Equal(t, Verdict{EverSucceeded: true, PassedOn: true, Doubt: DoubtIntake}, d.Verdict())
}

// A message can lose its delivery, for example when a middleware replaces its context.
func TestVerdictWithoutADelivery(t *testing.T) {
	var d *Delivery
	msg := message.NewMessage("a", nil)

	d.BeginTry()
	d.EnterMiddlewares()
	d.EndCall(d.BeginCall(msg), inbox.ErrInterrupted)
	d.RecordSkip(msg)
	d.RefuseRun(msg, inbox.ErrInterrupted)
	d.Conclude(Filtered, nil)
	d.MarkPassedOn()

	require.Zero(t, d.Verdict())
}
