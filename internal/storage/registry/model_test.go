package registry

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// The model deploys programs one after another, and knows which deployments would lose or repeat messages. It calls
// the real check, and answers each problem with the fix that a developer who knows the truth would choose.

func TestA27_Deployments(t *testing.T) {
	for _, s := range slices.Concat(correctPrograms, mistakes) {
		t.Run(s.name, func(t *testing.T) {
			w := newWorld(t)
			got := starts
			for _, step := range s.steps {
				got = max(got, w.deploy(step))
				if got >= harmsAfterFix {
					break
				}
			}

			require.Equal(t, s.want, got)
		})
	}
}

// An outcome is the worst result among a scenario's deployments.
type outcome int

const (
	starts        outcome = iota // it is correct, and not rejected
	caught                       // it is harmful and rejected, and harmless after the fix
	needsALine                   // it is correct but rejected, and harmless after the fix
	harmsAfterFix                // it is rejected, and harmful after the fix
	missed                       // it is harmful, and not rejected
)

// A use is what a handler really does.
type use struct{ logic, consumer, topic, queue, queueName string }

// A world is a database, and the truth about the programs that have used it.
type world struct {
	t *testing.T
	Snapshot

	previous program   // the last one that has started
	started  []program // those that a rollback could start again

	lastUse map[string]use    // by logic
	live    map[string][]use  // by role
	owner   map[string]string // the logic that has last had each consumer
}

func newWorld(t *testing.T) *world {
	return &world{
		t:            t,
		HasInboxRows: map[string]bool{},
		HasHeartbeat: map[string]bool{},
		HasSwitched:  map[string]bool{},
		HasWaiting:   map[string]bool{},
		lastUse:      map[string]use{},
		live:         map[string][]use{},
		owner:        map[string]string{},
	}
}

func (w *world) deploy(p program) outcome {
	if p.onlySends {
		delete(w.live, p.role)
		for _, h := range p.handlers {
			w.HasInboxRows[p.consumer(h)] = true
			w.HasWaiting[p.consumer(h)] = true
		}
		return starts
	}

	wasHarmful := w.isHarmful(p)
	p, wasRejected := w.fixUntilItStarts(p)

	if w.isHarmful(p) {
		if wasRejected {
			return harmsAfterFix
		}
		return missed
	}

	w.run(p)
	for _, earlier := range w.started {
		problem, _ := w.firstProblem(earlier)
		require.Zero(w.t, problem, "a rollback is rejected")
	}

	switch {
	case !wasRejected:
		return starts
	case wasHarmful:
		return caught
	default:
		return needsALine
	}
}

func (w *world) fixUntilItStarts(p program) (fixed program, wasRejected bool) {
	p.handlers = slices.Clone(p.handlers)

	// The router rejects a transient queue before this check, and its remedy turns the inbox off.
	for i, h := range p.handlers {
		if h.isTransient {
			p.handlers[i].lacksInbox = true
			wasRejected = true
		}
	}

	for range 2*len(p.handlers) + 2 {
		problem, i := w.firstProblem(p)
		if problem.Kind == 0 {
			return p, wasRejected
		}

		w.fix(&p, i, problem)
		wasRejected = true
	}

	w.t.Fatal("the fixes do not help")
	return p, wasRejected
}

// firstProblem returns the first problem that p does not accept, and the index of its handler.
func (w *world) firstProblem(p program) (Problem, int) {
	if p.release != current {
		return Problem{}, 0
	}

	process := Process{Own: p.describe()}
	if p.joinsProcess {
		process.Beside = w.previous.describe()
	}

	for i, h := range process.Own {
		for _, problem := range w.Check(h, process) {
			if !problem.Kind.isRename() || !p.handlers[i].acceptsRename {
				return problem, i
			}
		}
	}

	return Problem{}, 0
}

// fix follows the remedy that package router prints for a problem of handler i.
func (w *world) fix(p *program, i int, problem Problem) {
	h := &p.handlers[i]
	isSame := w.owner[problem.Consumer] == h.logic
	oldQueue := w.lastUse[w.owner[problem.Consumer]].queueName

	switch {
	case problem.Kind == QueueInProcess, problem.Kind == QueueRegistered && !isSame:
		h.takeOwnQueue()

	case problem.Kind == QueueChanged && isSame && p.drainsQueue:
		h.acceptsRename = true

	case problem.Kind == RenamedWithWaiting && isSame:
		p.handlers = append(p.handlers, h.called("old").pinned(problem.Consumer))

	case isSame:
		h.explicit = problem.Consumer
		h.queue = oldQueue

	case problem.Kind == OtherProgram && problem.RouterHasRun:
		h.name += "-" + p.role
		h.takeOwnQueue()

	case problem.Kind == OtherProgram:
		*p = p.inNewService(path.Base(p.path))
		h.takeOwnQueue()

	case problem.Kind == ServiceChanged && h.explicit != "":
		h.acceptsRename = true

	case problem.Kind == ServiceChanged && !problem.RouterHasRun && p.service != "" && !p.isNewService:
		p.isNewService = true

	case problem.Kind == QueueChanged:
		h.explicit = ""

	default:
		h.explicit = p.consumer(*h)
	}
}

// isHarmful reports whether starting p would lose or repeat messages.
func (w *world) isHarmful(p program) bool {
	var concurrent []use
	for role, uses := range w.live {
		if role != p.role {
			concurrent = append(concurrent, uses...)
		}
	}
	for _, h := range p.handlers {
		concurrent = append(concurrent, p.use(h))
	}

	return slices.ContainsFunc(p.handlers, func(h handler) bool {
		return !h.lacksInbox && (h.isTransient || w.forgetsPast(p, h, concurrent) || collides(p.use(h), concurrent))
	})
}

// forgetsPast reports whether h leaves its jobs, its inbox rows or its queue behind.
func (w *world) forgetsPast(p program, h handler, concurrent []use) bool {
	now := p.use(h)
	before, hasRun := w.lastUse[h.logic]
	if !hasRun {
		return false
	}

	if before.consumer != now.consumer {
		consultsFormerRows := (p.release != current || w.HasSwitched[now.consumer]) && p.formerName(h) == before.consumer
		if w.HasWaiting[before.consumer] || (w.HasInboxRows[before.consumer] && !consultsFormerRows) {
			return true
		}
	}

	changesQueue := before.queue != now.queue && before.topic == now.topic
	return changesQueue && !p.drainsQueue && !slices.Contains(concurrent, before)
}

// collides reports whether different logic has the queue or the consumer of own.
func collides(own use, concurrent []use) bool {
	return slices.ContainsFunc(concurrent, func(other use) bool {
		sharesQueue := own.queue != "" && other.queue == own.queue
		sharesConsumer := other.consumer == own.consumer && other.topic == own.topic
		return other.logic != own.logic && (sharesQueue || sharesConsumer)
	})
}

// run records a successful startup of p, and the messages that it handles.
func (w *world) run(p program) {
	if p.release != withoutRegistrations {
		w.register(p)
	}

	w.live[p.role] = nil
	for _, h := range p.handlers {
		if h.lacksInbox {
			continue
		}

		u := p.use(h)
		w.HasHeartbeat[u.consumer] = true
		w.HasInboxRows[u.consumer] = w.HasInboxRows[u.consumer] || !p.isIdle
		w.HasWaiting[u.consumer] = h.subscriber == jobQueue && p.leavesJobs
		w.HasSwitched[u.consumer] = w.HasSwitched[u.consumer] || (p.release != current && p.formerName(h) != "")

		w.lastUse[h.logic] = u
		w.owner[u.consumer] = h.logic
		w.live[p.role] = append(w.live[p.role], u)
	}

	w.previous = p
	p.joinsProcess = false
	w.started = append(w.started, p)
}

// register has the effect of the statements of [Table.Start].
func (w *world) register(p program) {
	startup := Startup{Router: NewRouter(p.path, p.name)}
	for _, h := range p.describe() {
		if h.HasInbox {
			startup.Own = append(startup.Own, h.Registration)
		}
	}
	if p.joinsProcess {
		for _, h := range w.previous.describe() {
			startup.Beside = append(startup.Beside, h.Consumer)
		}
	}
	written := startup.toWrite(w.Registrations, time.Now())

	for i, r := range w.Registrations {
		w.Registrations[i].AtStart = r.AtStart && r.Router != startup.Router
	}

	for _, r := range written {
		i := slices.IndexFunc(w.Registrations, r.hasSameKey)
		if i < 0 {
			i = len(w.Registrations)
			w.Registrations = append(w.Registrations, Registration{})
		}

		if p.release == withoutDetails {
			r.Details = w.Registrations[i].Details
		}
		w.Registrations[i] = r
	}
}

func (p program) naming(h handler) rowformat.Naming {
	return rowformat.Naming{Explicit: h.explicit, Handler: h.name, Service: p.service, NewService: p.isNewService}
}

func (p program) consumer(h handler) string {
	name, _ := rowformat.ResolveConsumer(p.naming(h))
	return name
}

func (p program) formerName(h handler) string {
	_, former := rowformat.ResolveConsumer(p.naming(h))
	return former
}

func (p program) use(h handler) use {
	u := use{logic: h.logic, consumer: p.consumer(h), topic: cmp.Or(h.topic, p.consumer(h))}
	if h.subscriber != jobQueue && h.subscriber != goChannel {
		u.queueName = strings.NewReplacer("{name}", h.name, "{service}", p.service).Replace(h.queue)
		u.queue = path.Join(h.broker, h.topic, u.queueName)
	}
	return u
}

// describe returns what a router can learn about the handlers of p.
func (p program) describe() (handlers []Handler) {
	const retention = 35 * 24 * time.Hour

	for _, h := range p.handlers {
		u := p.use(h)

		var queues []Queue
		var job *Job
		switch h.subscriber {
		case rabbitMQ:
			queues = []Queue{{Name: u.queueName, Broker: BrokerAt(h.broker)}}
		case group:
			queues = []Queue{{Name: u.queueName, Topic: u.topic, Broker: BrokerAt(h.broker)}}
		case groupOnAnotherPool:
			queues = []Queue{{Name: u.queueName, Topic: u.topic, Client: h.broker}}
		case jobQueue:
			job = NewJob(h.payload, []string{h.fields})
		}

		registration := NewRouter(p.path, p.name).Registration(u.consumer, u.topic, retention)
		registration.AtStart = !h.isLate
		registration.Details = NewDetails(p.consumer(h.pinned("")), h.explicit != "", queues, job)

		handlers = append(handlers, Handler{
			Registration:     registration,
			HasInbox:         !h.lacksInbox,
			OtherServiceForm: p.formerName(h),
			NewService:       p.isNewService,
		})
	}

	return handlers
}
