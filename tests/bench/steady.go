package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

const (
	steadyInterval = 5 * time.Millisecond
	// serverCPU ends the names of the figures that are available only with a local server on Linux.
	serverCPU = " server CPU"
)

// steadyCases measure what a message costs in a service without a backlog.
func steadyCases() []benchmark {
	return []benchmark{
		steadyCase("S1", "a handler publishes an event", noKey, libraryEvents,
			contender{"hand-written inbox and outbox", handEvents},
			contender{fmt.Sprintf("Watermill's forwarder, polling every %d ms", stockPoll.Milliseconds()), stockEvents}),
		steadyCase("S2", "a handler publishes an event with an ordering key", lastDigits, libraryEvents,
			contender{"hand-written inbox and outbox", handEvents}),
		steadyCase("S3", "accepted, then handled", noKey, libraryAccepted,
			contender{"hand-written inbox", handAccepted}, contender{"River", riverAccepted}),
	}
}

func noKey(string) string         { return "" }
func lastDigits(id string) string { return id[len(id)-2:] }

type contender struct {
	name string
	open func(*T, steadyRound) service
}

// steadyRound is the environment of a service for one round.
type steadyRound struct {
	db       database
	pool     *pgxpool.Pool
	key      func(id string) string // returns the ordering key of a message's event
	arrivals arrivals
}

// service is the application that a side runs.
type service struct {
	run      func(context.Context) error
	send     handle // returns after the message's first transaction
	finished string // query that counts the messages whose last transaction has committed
	noInbox  bool   // the service writes no rows to inbox_messages
}

// arrivals records when messages reach the publisher or, in S3, the handler.
type arrivals chan arrival

type arrival struct {
	id string
	at time.Time
}

func (a arrivals) record(id string) {
	select {
	case a <- arrival{id, time.Now()}:
	default: // only duplicates fill the channel, and they fail the round
	}
}

func (a arrivals) Publish(_ string, messages ...*message.Message) error {
	for _, msg := range messages {
		a.record(msg.UUID)
	}
	return nil
}

func (arrivals) Close() error { return nil }

func steadyCase(id, what string, key func(string) string, ours func(*T, steadyRound) service, baselines ...contender) benchmark {
	b := benchmark{name: id + " " + what, open: func(t *T) []side {
		sides := []side{steadySide(t, contender{"ours", ours}, key)}
		for _, c := range baselines {
			sides = append(sides, steadySide(t, c, key))
		}
		return sides
	}}

	for _, c := range baselines {
		row := func(what, unit, figure string) line {
			return line{id, what, unit, "ours" + figure, c.name + figure, target{}}
		}
		b.lines = append(b.lines,
			row(what+" / "+c.name+": statements per message", "statements", " statements"),
			row("… / "+c.name+": database CPU time per message", "µs", serverCPU),
			row("…: latency, p50", "ms", " p50"),
			row("…: latency, p99", "ms", " p99"))
	}

	return b
}

func steadySide(t *T, c contender, key func(string) string) side {
	db := newRiverDatabase(t)
	pool, meter := newMeteredPool(t, db.dsn)
	warmUp := t.size(50)
	n := t.size(550)
	return func(t *T) figures {
		db.empty(t)
		round := steadyRound{db, pool, key, make(arrivals, warmUp+n)}
		s := c.open(t, round)
		stop := background(t, s.run)
		defer stop()

		round.deliver(t, s, 0, warmUp)
		meter.reset()
		latencies := round.deliver(t, s, warmUp, n)
		statements, cpu := meter.read()

		stop()
		require.Empty(t, round.arrivals, "duplicate messages")
		require.Equal(t, warmUp+n, db.count(t, s.finished), "finished messages")
		db.requireHandled(t, warmUp+n, !s.noInbox)

		found := figures{
			c.name + " statements": float64(statements) / float64(n),
			c.name + " p50":        quantile(latencies, 0.5),
			c.name + " p99":        quantile(latencies, 0.99),
		}

		if cpu > 0 {
			found[c.name+serverCPU] = float64(cpu.Microseconds()) / float64(n)
		}

		return found
	}
}

// deliver sends n messages, numbered from first, and waits until they are finished.
// It returns their sorted latencies in milliseconds.
func (r steadyRound) deliver(t *T, s service, first, n int) (latencies []float64) {
	tick := time.NewTicker(steadyInterval)
	defer tick.Stop()

	sent := map[string]time.Time{}
	for i := range n {
		receive(t, tick.C)
		id := fmt.Sprintf("%026d", first+i)
		sent[id] = time.Now()
		require.NoError(t, s.send(t.Context(), id))
	}

	last := map[string]string{}
	for range n {
		a := receive(t, r.arrivals)
		require.NotZero(t, sent[a.id], "message %s is unknown or a duplicate", a.id)

		latencies = append(latencies, a.at.Sub(sent[a.id]).Seconds()*1000)
		delete(sent, a.id)

		if key := r.key(a.id); key != "" {
			require.Less(t, last[key], a.id, "order of key %s", key)
			last[key] = a.id
		}
	}

	eventually(t, pollDepth, func() bool { return r.db.count(t, s.finished) >= first+n })
	slices.Sort(latencies)
	return latencies
}
