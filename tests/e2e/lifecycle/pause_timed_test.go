//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
)

// The models describe a pause by its length, which is hours, so that no pause ends in real time. A SQL store's pause
// reaches its end when a step makes it older. Its rows then stay in the tables.

// noEnd is the length of a pause without an end.
const noEnd = time.Duration(math.MaxInt64)

// pauseEnd describes a consumer's timed pause.
type pauseEnd struct {
	length    time.Duration
	isReached bool // the pause runs out, instead of being resumed
}

// drawPauseLengths draws the lengths of consecutive requests. A negative length is an end in the past.
func drawPauseLengths(t *rapid.T) []time.Duration {
	lengths := []time.Duration{pick(t, time.Hour, 2*time.Hour)}
	for range index(t, 3) {
		lengths = append(lengths, pick(t, -time.Hour, time.Hour, 2*time.Hour, 3*time.Hour, noEnd))
	}
	return lengths
}

// pauseAndCheck requests a pause, and requires that the later end wins. current is the length of the name's pause, or 0.
func pauseAndCheck(ctx context.Context, pause pauseFunc, name string, current, requested time.Duration) error {
	p := inbox.Pause{Name: name}
	if requested != noEnd {
		p.Until = time.Now().Add(requested)
	}

	changed, err := pause(ctx, p)
	if err != nil {
		return err
	}

	// Of two timed pauses with one length, the second ends later only if the database's clock has ticked.
	eitherCanWin := requested == current && requested != noEnd
	if changed != (requested > current) && !eitherCanWin {
		return fmt.Errorf("paused: %s had a pause of %v and got one of %v, but changed is %t", name, current, requested, changed)
	}

	return nil
}

type pauseFunc func(context.Context, inbox.Pause) (changed bool, err error)

// pauseWithEnd requests several pauses of a consumer, and then sends a message so that the pause is never empty.
func (m *machine) pauseWithEnd(t *rapid.T) call {
	name := pick(t, m.cfg.consumers()...)
	for _, length := range drawPauseLengths(t) {
		m.logf("pause %s for %v", name, length)
		m.must(m.requestPause(name, length))
	}

	if end, timed := m.model.pauseEnds[name]; timed {
		end.isReached = !oneIn(t, 4)
		m.model.pauseEnds[name] = end
	}

	return m.send(t)
}

// requestPause requests a consumer's pause from the store and the model.
func (m *machine) requestPause(name string, length time.Duration) error {
	end, timed := m.model.pauseEnds[name]
	current := end.length
	if m.model.paused[name] && !timed {
		current = noEnd
	}

	if length > current {
		m.model.paused[name] = true
		m.model.pauseEnds[name] = pauseEnd{length: length}
	}
	if length == noEnd {
		delete(m.model.pauseEnds, name)
	}

	return pauseAndCheck(m.ctx, m.sys.inbox.Pause, name, current, length)
}

// pauseWithEnd requests several pauses of a name, and then lets the hours pass that end all timed pauses.
func (m *controlledOutbox) pauseWithEnd(t *rapid.T) {
	name := drawPause(t)
	for _, length := range drawPauseLengths(t) {
		m.requestPause(t, name, length)
	}
	m.forward(t)

	table := storeapi.OutboxOf(m.store).Pauses
	if table == nil || oneIn(t, 3) {
		return
	}

	for _, name := range slices.Clone(m.pauses) {
		require.NoError(t, table.Age(t.Context(), name, 4*time.Hour))
		if m.pauseLengths[name] != noEnd {
			m.counts["a pause reaches its end"]++
			m.removePause(name)
		}
	}
	m.forward(t)
}

// requestPause requests a topic's pause from the store and the model.
func (m *controlledOutbox) requestPause(t *rapid.T, name string, length time.Duration) {
	current := m.pauseLengths[name]
	require.NoError(t, pauseAndCheck(t.Context(), m.store.Pause, name, current, length))

	if length > current {
		m.removePause(name)
		m.pauses = append(m.pauses, name)
		m.pauseLengths[name] = length
	}
}

// removePause removes a pause from the model.
func (m *controlledOutbox) removePause(name string) {
	m.pauses = slices.DeleteFunc(m.pauses, func(paused string) bool { return paused == name })
	delete(m.pauseLengths, name)
}
