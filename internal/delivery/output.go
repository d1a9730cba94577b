package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
)

// SetOutput records the messages that the handler's latest run has returned.
func (d *Delivery) SetOutput(returned []Snapshot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.returned = returned
}

// ShowOutput ends a run. If the run has committed, ShowOutput returns copies of the messages of
// SetOutput, and records them for TakeShown.
func (d *Delivery) ShowOutput(ctx context.Context, succeeded bool) (copies []*message.Message) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if succeeded && d.outcome == Handled { // after a conflict, the rerun can be a duplicate
		for _, s := range d.returned {
			s.of = s.Message(ctx)
			copies, d.shown = append(copies, s.of), append(d.shown, s)
		}
	}
	d.returned = nil
	return copies
}

// Shown lists the copies that [Delivery.ShowOutput] has returned.
type Shown []Snapshot

// TakeShown returns the copies since the previous call.
func (d *Delivery) TakeShown() (shown Shown) {
	d.mu.Lock()
	defer d.mu.Unlock()
	shown, d.shown = d.shown, nil
	return shown
}

// Subtract returns the messages of produced that are not copies. It also reports whether a copy has
// changed, and whether a copy is missing from produced.
func (shown Shown) Subtract(produced []*message.Message) (rest []*message.Message, changed, missing bool) {
	rest = slices.Clone(produced)
	for _, s := range shown {
		i := slices.IndexFunc(rest, func(msg *message.Message) bool { return msg == s.of || s.equal(msg) })
		if i < 0 {
			missing = true
			continue
		}
		changed = changed || !s.equal(rest[i])
		copy(rest[1:], rest[:i]) // i is usually 0
		rest = rest[1:]
	}
	return rest, changed, missing
}

func (s Snapshot) equal(msg *message.Message) bool {
	return s.UUID == msg.UUID && slices.Equal(s.Payload, msg.Payload) && maps.Equal(s.Metadata, msg.Metadata)
}
