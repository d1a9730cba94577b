package logline

import (
	"cmp"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
)

// An application can accept a warning by its event name, which makes it an ordinary info line. Any other risk that is
// logged during startup fails that startup. Warnings are logged in many packages, so the policy travels inside the
// logger that they all receive.

// Policy decides which warnings a router, a chain or a forwarder rejects, and records those that are logged during its
// startup. It is attached to the loggers that are passed to other packages. A logger without a policy neither accepts
// nor rejects a warning.
type Policy struct {
	Strict   bool     // Config.Strict: each [Caution] is rejected too
	Accepted []string // the event names of the warnings that the application has accepted, from [EventNames]

	parent *Policy // the router's policy if this one comes from Accepting; otherwise nil

	// Only the router's policy uses these fields; see root.
	mu           sync.Mutex
	startupEnded bool // EndStartup has been called, so no further warning is recorded
	rejections   []rejection
}

// Accepting returns a policy for one handler, which accepts the given events in addition to the events that p accepts.
// It records its risks in the router's policy, so they still fail the router's startup.
func (p *Policy) Accepting(events []string) *Policy {
	return &Policy{
		Strict:   p.Strict,
		Accepted: slices.Concat(p.Accepted, events),
		parent:   p.root(),
	}
}

// root returns the router's policy, which holds the state of the startup.
func (p *Policy) root() *Policy { return cmp.Or(p.parent, p) }

// Attach returns a logger that writes to logger and carries p, which may be nil. p replaces any policy that logger
// carries. The result shares the counts of repeated lines with logger; see [Summarizing].
func (p *Policy) Attach(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	return policyLogger{
		LoggerAdapter: withoutPolicy(logger),
		policy:        p,
		repeats:       repeatsOf(logger),
	}
}

// EndStartup stops the recording. It returns an error that lists the rejected warnings, or nil if there are none.
// Later calls return nil.
func (p *Policy) EndStartup() error {
	p = p.root()
	p.mu.Lock()
	defer p.mu.Unlock()

	err := joinRejections(p.rejections)
	p.startupEnded = true
	p.rejections = nil

	return err
}

// StartupEnded reports whether [Policy.EndStartup] has been called.
func (p *Policy) StartupEnded() bool {
	p = p.root()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.startupEnded
}

// WillFailStartup reports whether [Policy.EndStartup] will return an error. p may be nil.
//
// A subscriber checks it so that it does not take messages from the broker for a router that is about to fail.
func (p *Policy) WillFailStartup() bool {
	if p == nil {
		return false
	}

	p = p.root()
	p.mu.Lock()
	defer p.mu.Unlock()

	return len(p.rejections) > 0
}

// Accepts reports whether the application has accepted event. p may be nil.
func (p *Policy) Accepts(event string) bool { return p != nil && slices.Contains(p.Accepted, event) }

// record adds a rejection to the result of [Policy.EndStartup]. It does nothing after startup.
func (p *Policy) record(r rejection) {
	p = p.root()
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.startupEnded {
		p.rejections = append(p.rejections, r)
	}
}

// policyLogger wraps the application's logger. It carries a router's [Policy] and its counts of repeated
// lines to every package that receives the logger. Either may be nil.
type policyLogger struct {
	watermill.LoggerAdapter
	policy  *Policy
	repeats *repeats // see Summarizing

	handlerObserver HandlerObserver // see ObservingHandlers
}

// With returns a logger that adds fields to every line. It wraps the result again, because the application's With would
// return a logger without the policy and the counts. The fields are escaped here, because they go directly to the
// application's logger.
func (l policyLogger) With(fields watermill.LogFields) watermill.LoggerAdapter {
	return policyLogger{
		LoggerAdapter: l.LoggerAdapter.With(escapeFields(l.LoggerAdapter, fields)),
		policy:        l.policy,
		repeats:       l.repeats,
	}
}

// PolicyOf returns the policy of logger, or nil.
func PolicyOf(logger watermill.LoggerAdapter) *Policy {
	l, _ := logger.(policyLogger)
	return l.policy
}

// withoutPolicy returns the application's logger inside a policyLogger, or logger itself if it is not wrapped.
func withoutPolicy(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	if l, ok := logger.(policyLogger); ok {
		return l.LoggerAdapter
	}
	return logger
}
