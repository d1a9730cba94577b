package queue

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// recordingSource has two rows with one ordering key, and describes each write.
type recordingSource struct {
	Source
	writes []string
}

func (s *recordingSource) Claim(context.Context, ClaimRequest) ([]*Row, error) {
	envelope := Envelope{Message: message.NewMessage("id", nil), OrderingKey: "key"}
	return []*Row{
		{Lease: Lease{Seq: 1}, Envelope: envelope, Attempt: 1},
		{Lease: Lease{Seq: 2}, Envelope: envelope, Attempt: 1},
	}, nil
}

func (s *recordingSource) Complete(_ context.Context, leases []Lease) error {
	for _, l := range leases {
		s.writes = append(s.writes, fmt.Sprintf("complete %d", l.Seq))
	}
	return nil
}

func (s *recordingSource) Reject(_ context.Context, rejections []storage.Rejection) error {
	for _, r := range rejections {
		s.writes = append(s.writes, fmt.Sprintf("reject %d: %s", r.Lease.Seq, r.Error))
	}
	return nil
}

func (s *recordingSource) Release(_ context.Context, releases []Release) error {
	for _, r := range releases {
		s.writes = append(s.writes, fmt.Sprintf("release %d for %s %q", r.Lease.Seq, r.Delay, r.Reason))
	}
	return nil
}

// scriptedDestination returns the same result for every row. It rejects a held row when the engine asks for a decision
// or, with decidesEarly, before the delivery returns.
type scriptedDestination struct {
	unsupervised
	engine       *Engine
	result       Result
	decidesEarly bool
	held         []*Row
}

func (d *scriptedDestination) Deliver(_ context.Context, row *Row) Result {
	if d.result.Action == Hold {
		d.held = append(d.held, row)
	}
	if d.decidesEarly {
		d.DecideHeld()
	}
	return d.result
}

func (d *scriptedDestination) RetryPolicy(*Row) RetryPolicy {
	return RetryPolicy{MinDelay: time.Second, MaxDelay: time.Second, MaxRejections: 5}
}

func (d *scriptedDestination) DecideHeld() {
	for _, row := range d.held {
		d.engine.RejectHeld(row, errors.New("decided"), d.RetryPolicy(row))
	}
	d.held = nil
}

func TestResultDecidesWhatIsWrittenForALane(t *testing.T) {
	const secondIsReleased = `release 2 for 0s ""`

	for name, test := range map[string]struct {
		destination scriptedDestination
		want        []string
	}{
		"completed": {
			destination: scriptedDestination{result: Completed()},
			want:        []string{"complete 1", "complete 2"},
		},
		"rejected, whatever the error wraps": {
			destination: scriptedDestination{result: Rejected(context.Canceled)},
			want:        []string{"reject 1: context canceled", secondIsReleased},
		},
		"given back with a delay": {
			destination: scriptedDestination{result: Result{Action: GiveBack, Delay: time.Minute, Reason: "busy"}},
			want:        []string{`release 1 for 1m0s "busy"`, secondIsReleased},
		},
		"zero result": {
			want: []string{`release 1 for 0s ""`, secondIsReleased},
		},
		"held": {
			destination: scriptedDestination{result: Result{Action: Hold}},
			want:        []string{"reject 1: decided", secondIsReleased},
		},
		"held, and decided before the delivery returns": {
			destination: scriptedDestination{result: Result{Action: Hold}, decidesEarly: true},
			want:        []string{"reject 1: decided", secondIsReleased},
		},
	} {
		t.Run(name, func(t *testing.T) {
			source := &recordingSource{}
			destination := &test.destination
			destination.engine = New(Config{
				Source:      source,
				Destination: destination,
				Supervisor:  destination,
				Telemetry:   NewTelemetry(InboxNames("billing"), watermill.NopLogger{}, nil),
				Batch:       2,
				Lease:       time.Hour,
			})

			_, err := destination.engine.RunOnce(t.Context())

			require.NoError(t, err)
			require.Equal(t, test.want, source.writes)
			require.False(t, destination.engine.HasLeases())
			require.Empty(t, destination.engine.heldSince)
		})
	}
}
