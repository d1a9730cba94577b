package registry

import (
	"path"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A Snapshot is what the database knew about consumers before a router started. Its maps are by consumer.
type Snapshot struct {
	Registrations []Registration
	HasInboxRows  map[string]bool
	HasHeartbeat  map[string]bool // an earlier release writes heartbeats, but no registrations
	HasSwitched   map[string]bool // an earlier release has stored the consumer's rename marker
	HasWaiting    map[string]bool // it has unfinished stored messages; only the check of a new job reads this
}

// A Handler is a handler of a router in this process. For one that has not subscribed, only Consumer need be set.
type Handler struct {
	// Registration has AtStart unless the handler was added after Run. Its Details must not be nil, and list only the
	// handler's present queues.
	Registration

	HasInbox bool
	// ReadsInbox is set for an inbox or throttled subscriber other than a job's. Its messages have the consumer of their
	// rows, whatever the handler's name.
	ReadsInbox bool
	// OtherServiceForm is the handler's name without the prefix of Config.Service, if the consumer has that prefix. If
	// the application has chosen the name without it, it is the name with it. Otherwise it is "".
	OtherServiceForm string
	NewService       bool // Config.NewService
}

// A Process lists the handlers of the routers that run in this process.
type Process struct {
	Own       []Handler // of the router that starts
	Beside    []Handler // of the other routers on the same pool
	Elsewhere []Handler // of all further routers
}

// A Problem is a reason not to start a handler.
type Problem struct {
	Kind Kind
	// Consumer is the consumer that the handler collides with or seems to have had, and Program is its program.
	Consumer, Program string
	// Queue is that consumer's queue, or the zero value if it is unknown.
	Queue Queue
	// RouterHasRun is set if the handler's own router has registered consumers. A fix that changes Config.Service or
	// NewService would affect those too.
	RouterHasRun bool
}

// IsCertain reports whether a problem of h remains, whichever consumers the router's other handlers turn out to have.
func (h Handler) IsCertain(problem Problem) bool {
	return problem.Consumer == h.Consumer || h.hasUsed(problem.Queue)
}

// A Kind says which rule a handler breaks.
type Kind int

const (
	// QueueInProcess means that another consumer of this process has the handler's queue.
	QueueInProcess Kind = iota + 1
	// QueueRegistered means that a consumer of another router has the handler's queue.
	QueueRegistered
	// OtherProgram means that another program has the handler's consumer.
	OtherProgram
	// Renamed means that the handler seems to replace a consumer of its own router.
	Renamed
	// RenamedWithWaiting is like Renamed, for a job that has already been sent under its new name.
	RenamedWithWaiting
	// ServiceChanged means that the consumer has gained, lost or changed the prefix of Config.Service.
	ServiceChanged
	// QueueChanged means that the handler has kept its consumer through a rename, but not its queue.
	QueueChanged
)

// Check returns the problems of h, a handler of p.Own. It has no side effects.
//
// A queue has one consumer, a consumer has one program, and a rename keeps the consumer and the queue. Only what is new
// or changed is compared with the registrations, so a restart or a rollback passes.
func (s Snapshot) Check(h Handler, p Process) []Problem {
	c := check{Snapshot: s, handler: h, process: p}

	c.findQueueInProcess()
	if !h.HasInbox || h.ReadsInbox {
		return c.problems
	}

	c.findServiceChange()
	if !h.AtStart {
		return c.problems
	}

	for _, use := range h.Details.Queues {
		if !c.isRegisteredOn(use.Queue) {
			c.findOtherConsumers(use.Queue)
			c.findQueueChange(use)
		}
	}

	if !h.Details.IsExplicit && !c.has(h.hasSameKey) {
		c.findOtherPrograms()
		c.findRename()
		c.findMovedJob()
	}

	return c.problems
}

// check holds the state of one call of [Snapshot.Check].
type check struct {
	Snapshot
	handler  Handler
	process  Process
	problems []Problem
}

// add records a problem, unless an earlier one already asks whether the handler is the same as that consumer.
func (c *check) add(problem Problem) {
	isAsked := func(p Problem) bool {
		return p.Consumer == problem.Consumer && p.Kind.isRename() == problem.Kind.isRename()
	}
	if slices.ContainsFunc(c.problems, isAsked) {
		return
	}

	// Returning to the old name would leave the jobs behind that a sender has stored under the new one.
	if problem.Kind.isRename() && c.handler.Details.Job != nil && c.HasWaiting[c.handler.Consumer] {
		problem.Kind = RenamedWithWaiting
	}

	problem.RouterHasRun = c.has(func(r Registration) bool { return r.Router == c.handler.Router })
	c.problems = append(c.problems, problem)
}

func (k Kind) isRename() bool {
	return k == Renamed || k == RenamedWithWaiting || k == ServiceChanged || k == QueueChanged
}

func (c *check) has(match func(Registration) bool) bool {
	return slices.ContainsFunc(c.Registrations, match)
}

// hasRecords reports whether a new name would forget a message of consumer, or a committed dead hook.
func (c *check) hasRecords(consumer string) bool {
	return c.HasInboxRows[consumer] || c.HasInboxRows[rowformat.DeadHookConsumer(consumer)]
}

func (c *check) isRegisteredOn(queue Queue) bool {
	return c.has(func(r Registration) bool { return c.handler.hasSameKey(r) && r.hasUsed(queue) })
}

// isPresent reports whether the process has the consumer on these tables, or still consults its rows after a switch.
func (c *check) isPresent(consumer string) bool {
	continues := func(h Handler) bool {
		return h.Consumer == consumer || (h.OtherServiceForm == consumer && c.HasSwitched[h.Consumer])
	}
	return slices.ContainsFunc(c.process.Own, continues) || slices.ContainsFunc(c.process.Beside, continues)
}

func hasConsumer(handlers []Handler, consumer string) bool {
	return slices.ContainsFunc(handlers, func(h Handler) bool { return h.Consumer == consumer })
}

// findQueueInProcess compares the handler's queues with those of the process. Replicas of one consumer share a queue on
// purpose, and so can workers without an inbox.
func (c *check) findQueueInProcess() {
	h := c.handler

	for _, other := range slices.Concat(c.process.Own, c.process.Beside, c.process.Elsewhere) {
		needsEveryMessage := h.HasInbox || other.HasInbox
		if other.Consumer == h.Consumer || !needsEveryMessage {
			continue
		}

		for _, use := range h.Details.Queues {
			if other.hasUsed(use.Queue) {
				c.add(Problem{Kind: QueueInProcess, Consumer: other.Consumer, Queue: use.Queue})
			}
		}
	}
}

// findServiceChange compares the consumer with its name before Config.Service was added. The inbox rows show that name
// even if its release has registered nothing.
func (c *check) findServiceChange() {
	h := c.handler
	former := h.OtherServiceForm
	if !c.hasRecords(former) || c.isPresent(former) {
		return
	}

	isRestart := func(r Registration) bool {
		// An explicit name can also return to a registration from before the prefix was added.
		mayPrecedePrefix := h.Details.IsExplicit && !r.isExplicit() && !r.AtStart
		return r.Consumer == h.Consumer && !mayPrecedePrefix
	}
	if !c.has(isRestart) {
		c.add(Problem{Kind: ServiceChanged, Consumer: former, Queue: c.latestQueue(former)})
	}
}

// findOtherConsumers looks for absent consumers that are registered on queue.
func (c *check) findOtherConsumers(queue Queue) {
	h := c.handler

	for _, earlier := range c.Registrations {
		if !earlier.hasUsed(queue) || c.isPresent(earlier.Consumer) {
			continue
		}

		// The tests of several packages often share a database and a broker with their service.
		isOtherProgram := earlier.Router.Program != h.Router.Program
		if isOtherProgram && (earlier.Router.isTest() || h.Router.isTest()) {
			continue
		}

		problem := Problem{Consumer: earlier.Consumer, Program: earlier.Router.Program, Queue: queue}
		hasRows := c.hasRecords(earlier.Consumer)
		wasOwn := c.has(func(r Registration) bool { return r.Consumer == earlier.Consumer && r.Router == h.Router })

		switch {
		case wasOwn && hasRows && !h.Details.IsExplicit:
			problem.Kind = Renamed
			c.add(problem)
		case !wasOwn && (hasRows || isOtherProgram):
			problem.Kind = QueueRegistered
			c.add(problem)
		}
	}
}

// findQueueChange reports a queue that has changed together with the handler's default name. A new queue alone can be
// intended, as in a blue-green deployment.
func (c *check) findQueueChange(current QueueUse) {
	var earlier []QueueUse
	for _, r := range c.Registrations {
		if c.handler.hasSameName(r) {
			earlier = append(earlier, r.queues()...)
		}
	}
	if current.Broker == "" || len(earlier) == 0 {
		return
	}

	keepsOne := func(use QueueUse) bool {
		return use.Name == current.Name || use.DefaultConsumer == current.DefaultConsumer
	}
	if !slices.ContainsFunc(earlier, keepsOne) {
		c.add(Problem{Kind: QueueChanged, Consumer: c.handler.Consumer, Queue: earlier[0].Queue})
	}
}

// findOtherPrograms looks for programs that have the handler's consumer and topic.
func (c *check) findOtherPrograms() {
	h := c.handler
	if !h.Router.IsKnownProgram() {
		return
	}

	for _, earlier := range c.Registrations {
		// A program that has confirmed the name may start before the one that it shares the consumer with.
		if !earlier.AtStart || !h.hasSameName(earlier) || earlier.confirmsName() || !earlier.Router.IsKnownProgram() {
			continue
		}

		c.add(Problem{Kind: OtherProgram, Consumer: h.Consumer, Program: earlier.Router.Program, Queue: c.latestQueue(h.Consumer)})
	}
}

// findRename looks for a consumer of the router's previous startup that the handler seems to replace.
func (c *check) findRename() {
	h := c.handler

	// The startup of another router in this process may just have replaced the previous one. A job has no queue that
	// would show its rename anyway, so it is then compared with all of the router's registrations.
	previousIsUnknown := h.Details.Job != nil && len(c.process.Beside) > 0
	if c.hasRunBefore() || (c.followsAnotherRole() && !previousIsUnknown) {
		return
	}

	for _, earlier := range c.Registrations {
		hasDisappeared := (earlier.AtStart || previousIsUnknown) && earlier.Router == h.Router && !c.isPresent(earlier.Consumer)

		// NewService stays for the life of a service, so it must not hide a later change of Service.
		isDisowned := h.NewService && !strings.Contains(earlier.Consumer, "/")

		if hasDisappeared && !isDisowned && c.hasRecords(earlier.Consumer) && c.resembles(earlier) {
			c.add(Problem{Kind: Renamed, Consumer: earlier.Consumer, Program: h.Router.Program, Queue: c.latestQueue(earlier.Consumer)})
		}
	}
}

// findMovedJob looks for a job with the handler's name and fields in another service. A handler's move shows in its
// queue, but a job has none.
func (c *check) findMovedJob() {
	h := c.handler
	if h.Details.Job == nil || c.hasRunBefore() {
		return
	}

	for _, earlier := range c.Registrations {
		if earlier.Details == nil || earlier.Details.Job == nil || c.isPresent(earlier.Consumer) || !c.hasRecords(earlier.Consumer) {
			continue
		}

		isAlike := path.Base(earlier.Consumer) == path.Base(h.Consumer) && earlier.Details.Job.Fields == h.Details.Job.Fields

		// NewService declares that the other service's job is its own, unless that service has abandoned it.
		isAbandoned := !earlier.AtStart && c.HasWaiting[earlier.Consumer]
		if isAlike && (!h.NewService || isAbandoned) {
			c.add(Problem{Kind: ServiceChanged, Consumer: earlier.Consumer, Program: earlier.Router.Program})
		}
	}
}

// hasRunBefore reports whether a handler has had the consumer. A job's inbox rows do not show that, because its sender
// writes them.
func (c *check) hasRunBefore() bool {
	consumer := c.handler.Consumer
	if c.has(func(r Registration) bool { return r.Consumer == consumer }) {
		return true
	}

	return c.handler.Details.Job == nil && (c.HasInboxRows[consumer] || c.HasHeartbeat[consumer])
}

// followsAnotherRole reports whether the previous startup belongs to a different router with the same program and name,
// as in one binary with an API and a worker. This router has then run before, but none of its consumers was in that
// startup.
func (c *check) followsAnotherRole() bool {
	isOwn := func(r Registration) bool {
		return r.Router == c.handler.Router && hasConsumer(c.process.Own, r.Consumer)
	}
	return c.has(isOwn) && !c.has(func(r Registration) bool { return isOwn(r) && r.AtStart })
}

// resembles reports whether the handler could be earlier under a new name.
func (c *check) resembles(earlier Registration) bool {
	job := c.handler.Details.Job
	if job == nil {
		return earlier.Topic == c.handler.Topic
	}

	// A job's topic is its consumer. That is the only sign of a job that an earlier release has registered.
	if earlier.Details == nil {
		return earlier.Topic == earlier.Consumer && c.HasWaiting[earlier.Consumer]
	}

	earlierJob := earlier.Details.Job
	if earlierJob == nil {
		return false
	}
	return earlierJob.Type == job.Type || (earlierJob.Fields == job.Fields && c.HasWaiting[earlier.Consumer])
}

// latestQueue returns the queue that consumer has used last for the handler's topic, or the zero value.
func (c *check) latestQueue(consumer string) Queue {
	var latest QueueUse
	for _, r := range c.Registrations {
		if r.Consumer != consumer || r.Topic != c.handler.Topic {
			continue
		}

		for _, use := range r.queues() {
			if use.SeenAt.After(latest.SeenAt) {
				latest = use
			}
		}
	}

	return latest.Queue
}
