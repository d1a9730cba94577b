//go:build extended

package invisible_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgregory.net/rapid"
)

type config struct {
	Subscriber     string // ordered or unordered (package rabbitmq), amqp, log (watermill-sql) or inbox
	Parallel       bool   // the ordered subscriber starts with parallel keys instead of InFlight 1
	Suspends       bool   // package rabbitmq may stop consuming during a pause
	OrderingKey    bool
	Mode           string
	Tries          int
	IdempotencyKey bool
	Tenants        bool   // the key function is set even without IdempotencyKey, so that the inbox knows the tenant
	IDSource       string // what provides the ID of a broker's message: UUID, MessageID or decorator
	NewMetadata    bool   // the disturbed run sends duplicates with other metadata
	OnDead         bool
	Recurring      bool
	FixedConsumer  bool // Config.Service does not rename the consumer
}

// A fault makes the handler fail for some rounds, starting with the round of the message's first run. Each wait step
// starts a round, in which every retrying message is delivered once. A message is dead after three attempts.
type fault struct {
	name   string
	rounds int
}

var (
	healthy    = fault{"healthy", 0}
	declined   = fault{"declined", 1} // a permanent error
	outage     = fault{"outage", 1}
	longOutage = fault{"long outage", 3}
	throttled  = fault{"throttled", 3} // RetryAfter; the message survives only through the grace period
)

// payment is a business event. Its messages have the same tenant and idempotency key.
type payment struct {
	name, tenant, key, account string
	messages                   []*event
}

// event is a message. All its deliveries have the same ID.
type event struct {
	*payment
	id       string
	brokerID string // the delivered UUID if that is not the ID; it is unique only within the tenant
	fault    *fault // shared by the messages that fail together
	latency  time.Duration
}

const (
	send       = "send"
	duplicate  = "duplicate by ID"
	reissue    = "duplicate by key"
	correct    = "correct" // a healthy message with the key of a declined message
	wait       = "wait"
	find       = "find"
	cancel     = "cancel"
	reschedule = "reschedule"
	erase      = "erase"
	eraseAll   = "erase the tenant of"
	replay     = "replay"
	discard    = "discard"

	pause      = "pause"
	resume     = "resume"
	restart    = "restart"
	purge      = "purge"
	resend     = "resend"
	setService = "set Service"
	switchKeys = "switch InFlight"
)

var (
	// Repeated entries are more likely. A step that is impossible becomes a send.
	visible   = []string{send, wait, duplicate, send, wait, duplicate, reissue, correct, cancel, reschedule, erase, eraseAll, replay, discard, find}
	invisible = []string{pause, pause, pause, resume, restart, purge, resend, setService, switchKeys}
)

type step struct {
	op      string
	events  []*event
	accept  bool   // the messages are stored with Accept instead of being sent through the broker
	due     string // see run.dueTime
	service string
	early   bool // an invisible step does not wait until the previous step has been handled
}

func (s step) invisible() bool { return slices.Contains(invisible, s.op) }

func (s step) delivers() bool {
	return slices.Contains([]string{send, duplicate, reissue, correct, resend}, s.op)
}

func (s step) String() string {
	words := []string{s.op}
	for _, e := range s.events {
		words = append(words, e.id)
		if s.op == send || s.op == reissue || s.op == correct {
			words = append(words, fmt.Sprintf("(%s, tenant %s, account %s, %s)", e.name, e.tenant, e.account, e.fault.name))
		}
	}

	if s.accept {
		words = append(words, "with Accept")
	}
	if s.due != "" {
		words = append(words, "due "+s.due)
	}
	if s.op == setService {
		words = append(words, fmt.Sprintf("%q", s.service))
	}
	if s.early {
		words = append(words, "early")
	}

	return strings.Join(words, " ")
}

type sequence struct {
	config
	steps  []step
	events []*event
}

func (s *sequence) String() string {
	text := fmt.Sprintf("%+v\n", s.config)
	for i, step := range s.steps {
		if step.invisible() {
			text += fmt.Sprintf("%3d   [%s]\n", i, step)
		} else {
			text += fmt.Sprintf("%3d %s\n", i, step)
		}
	}

	return text
}

// pick draws an option. Unlike rapid.SampledFrom, it hardly prefers the first options. It shrinks toward them.
func pick[T any](t *rapid.T, options ...T) T {
	n := 0
	for range 8 {
		n *= 2
		if rapid.Bool().Draw(t, "bit") {
			n++
		}
	}
	return options[n*len(options)/256]
}

func drawSequence(t *rapid.T) *sequence {
	coin := func() bool { return rapid.Bool().Draw(t, "coin") }
	s := &sequence{
		Subscriber: pick(t, "unordered", "ordered", "ordered", "ordered", "amqp", "log", "inbox"),
		Parallel:   coin(), Suspends: coin(), OrderingKey: coin(),
		Mode:     pick(t, "transactional", "leased", "shared", "batch"),
		Tries:    pick(t, 1, 1, 2),
		IDSource: pick(t, "UUID", "UUID", "MessageID", "decorator"),
		Tenants:  coin(), NewMetadata: coin(),
		OnDead: coin(), IdempotencyKey: coin(), FixedConsumer: coin(),
		Recurring: pick(t, false, false, false, true)}

	s.OrderingKey = s.OrderingKey && s.Subscriber != "unordered"
	s.FixedConsumer = s.FixedConsumer || s.Subscriber == "inbox"
	t.Repeat(map[string]func(*rapid.T){"step": func(t *rapid.T) {
		s.steps = append(s.steps, s.drawStep(t, pick(t, slices.Concat(visible, invisible)...)))
	}})

	return s
}

func (s *sequence) drawStep(t *rapid.T, op string) step {
	next := step{op: op}
	switch op {
	case wait:
	case send:
		for range pick(t, 1, 1, 2, 3) {
			p := &payment{name: fmt.Sprint("p", len(s.events)), tenant: pick(t, "x", "y"), account: pick(t, "a", "a", "b")}
			p.key = fmt.Sprint("key-", s.sentBy(p.tenant))
			f := pick(t, healthy, healthy, healthy, declined, declined, outage, outage, longOutage, throttled)
			next.events = append(next.events, s.addEvent(t, p, &f))
		}

	case pause, resume, restart, purge, switchKeys, setService:
		if op == switchKeys && s.Subscriber != "ordered" {
			next.op = restart
		}

		next.early = pick(t, false, false, true)

		// Only adding Config.Service is invisible to a consumer that it renames. Any other rename is a new consumer.
		next.service = "shop"
		if op == setService && s.FixedConsumer {
			next.service = pick(t, "shop", "", "store")
		}

	default:
		if len(s.events) == 0 {
			return s.drawStep(t, send)
		}

		e := s.events[len(s.events)-1-rapid.IntRange(0, len(s.events)-1).Draw(t, "age")]
		switch {
		case op != reissue && op != correct:
		case !s.IdempotencyKey:
			next.op = duplicate
		case op == correct && *e.fault == declined && len(e.messages) == 1:
			f := pick(t, healthy, outage)
			e = s.addEvent(t, e.payment, &f)
		default:
			next.op = reissue
			e = s.addEvent(t, e.payment, e.messages[len(e.messages)-1].fault)
		}

		next.events = []*event{e}
	}

	next.accept = next.delivers() && (s.Subscriber == "inbox" || pick(t, false, false, false, true))
	if op == reschedule || (op == send && next.accept) {
		next.due = pick(t, "now", "now", "before the retries", "after the retries", "never")
	}

	return next
}

func (s *sequence) addEvent(t *rapid.T, p *payment, f *fault) *event {
	e := &event{
		payment: p, id: fmt.Sprint("m", len(s.events)), brokerID: fmt.Sprint(s.sentBy(p.tenant)), fault: f,
		latency: pick[time.Duration](t, 0, 1, 2, 3) * time.Millisecond,
	}
	s.events = append(s.events, e)
	p.messages = append(p.messages, e)
	return e
}

func (s *sequence) sentBy(tenant string) int {
	return count(s.events, func(e *event) bool { return e.tenant == tenant })
}

func count[T any](all []T, matches func(T) bool) (n int) {
	for _, v := range all {
		if matches(v) {
			n++
		}
	}
	return n
}
