package registry

// This file has the vocabulary of the model's scenarios.

// A handler is a handler or job of a program.
type handler struct {
	logic                 string // which business logic it is; the check cannot see that
	name, explicit, topic string
	subscriber            subscriberKind
	queue, broker         string // the queue's name can contain {name} and {service}
	payload, fields       string // a job's Go type and JSON fields

	isLate, isTransient, lacksInbox, acceptsRename bool
}

type subscriberKind int

const (
	rabbitMQ           subscriberKind = iota
	group                             // of Kafka, Redis, or watermill-sql on the inbox's pool
	groupOnAnotherPool                // only its own process can recognize it
	opaque                            // it has a queue, but does not reveal it
	goChannel                         // each subscription gets every message
	jobQueue
)

// onRabbit returns a handler whose RabbitMQ queue is named after it.
func onRabbit(name string) handler {
	return handler{logic: name, name: name, topic: "t", queue: "{name}", broker: "rabbit-1"}
}

// onOpaque returns a handler whose subscriber reveals nothing, and whose queue does not follow a rename.
func onOpaque(name string) handler { return onRabbit(name).via(opaque).onQueue("own-" + name) }

// job returns a job with a payload type of its own.
func job(name string) handler {
	return handler{logic: name, name: name, subscriber: jobQueue, payload: "work." + name, fields: name}
}

func (h handler) doing(logic string) handler {
	h.logic = logic
	return h
}

func (h handler) called(name string) handler {
	h.name = name
	return h
}

func (h handler) pinned(consumer string) handler {
	h.explicit = consumer
	return h
}

func (h handler) onTopic(topic string) handler {
	h.topic = topic
	return h
}

func (h handler) onQueue(queue string) handler {
	h.queue = queue
	return h
}

func (h handler) onBroker(broker string) handler {
	h.broker = broker
	return h
}

func (h handler) via(subscriber subscriberKind) handler {
	h.subscriber = subscriber
	return h
}

func (h handler) typed(payload string) handler {
	h.payload = payload
	return h
}

func (h handler) withFields(fields string) handler {
	h.fields = fields
	return h
}

func (h handler) afterRun() handler {
	h.isLate = true
	return h
}

func (h handler) transient() handler {
	h.isTransient = true
	return h
}

// takeOwnQueue changes a queue's name that another handler could have too.
func (h *handler) takeOwnQueue() {
	if h.queue == "{name}" || h.queue == "shared" {
		h.queue = "own-" + h.logic
	}
}

// A program is one deployment of a router.
type program struct {
	role        string // it replaces the previous program with this role; the check cannot see that
	drainsQueue bool   // the operator changes a queue on purpose, and empties the old one

	path, name, service string
	isNewService        bool
	handlers            []handler
	release             release

	joinsProcess       bool // the previous program's router runs in the same process
	isIdle, leavesJobs bool
	onlySends          bool // its router never runs
}

// A release says what the library stores.
type release int

const (
	current release = iota
	withoutDetails
	withoutRegistrations
)

func shop(handlers ...handler) program {
	return program{role: "shop", path: "shop", handlers: handlers}
}

// as returns another deployment, of another main package.
func (p program) as(path string) program { return p.inRole(path).movedTo(path) }

// inRole returns another deployment, of the same main package.
func (p program) inRole(role string) program {
	p.role = role
	return p
}

func (p program) movedTo(path string) program {
	p.path = path
	return p
}

func (p program) named(name string) program {
	p.name = name
	return p.inRole(name)
}

func (p program) inService(service string) program {
	p.service = service
	return p
}

func (p program) inNewService(service string) program {
	p.isNewService = true
	return p.inService(service)
}

func (p program) on(r release) program {
	p.release = r
	return p
}

func (p program) idle() program {
	p.isIdle = true
	return p
}

func (p program) leavingJobs() program {
	p.leavesJobs = true
	return p
}

func (p program) draining() program {
	p.drainsQueue = true
	return p
}

func (p program) inSameProcess() program {
	p.joinsProcess = true
	return p
}

func (p program) senderOnly() program {
	p.onlySends = true
	return p
}

type scenario struct {
	name  string
	want  outcome
	steps []program
}

func expect(want outcome, name string, steps ...program) scenario {
	return scenario{name: name, want: want, steps: steps}
}
