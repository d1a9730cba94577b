package router

import (
	"fmt"
	"path"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// This file explains the problems that package registry finds. The check cannot know whether two handlers are the same
// one, and the wrong fix loses or repeats messages. Each remedy therefore asks that first, and has a fix for each answer.

// newConsumerWarning returns the warning about a problem of the handler own.
func (r *Router) newConsumerWarning(spec handlerSpec, own registry.Handler, problem registry.Problem, logger watermill.LoggerAdapter) consumerWarning {
	advice := consumerAdvice{own: own, problem: problem, service: r.cfg.Service}
	fields := watermill.LogFields{"handler": spec.name, "consumer": own.Consumer, "topic": spec.topic, "remedy": advice.remedy()}
	warning := consumerWarning{logger: logger, fields: fields}

	switch problem.Kind {
	case registry.QueueInProcess, registry.QueueRegistered:
		warning.risk = logQueueShared
		fields["queue"] = problem.Queue.Name
		fields["other_consumer"] = problem.Consumer
	case registry.OtherProgram:
		warning.risk = logSharedConsumer
		fields["other_program"] = problem.Program
	default:
		warning.risk = logPossibleRename
		fields["former"] = problem.Consumer
	}

	return warning
}

// consumerAdvice builds the remedy for one problem.
type consumerAdvice struct {
	own     registry.Handler
	problem registry.Problem
	service string // Config.Service
}

func (a consumerAdvice) remedy() string {
	other := a.problem.Consumer

	switch a.problem.Kind {
	case registry.QueueInProcess:
		return fmt.Sprintf("Give each handler its own queue or consumer group. One of them can keep %s.", a.problem.Queue)

	case registry.QueueRegistered:
		return a.ask(fmt.Sprintf("as %q in the program %s", other, a.problem.Program),
			a.keepConsumer(other),
			fmt.Sprintf("give it its own queue or consumer group. If no program will run the handler of %q again, you can run \"watermill-inbox inbox forget\" for it instead", other))

	case registry.OtherProgram:
		return a.ask("as in the program "+a.problem.Program, a.keepConsumer(other)+a.keepQueue(), a.separate()) +
			" A one-off command that runs the service's handlers can accept this event instead."

	case registry.ServiceChanged:
		return a.ask(fmt.Sprintf("as %q", other), a.keepConsumer(other)+a.keepQueue(), a.confirmService())

	case registry.QueueChanged:
		return a.ask(fmt.Sprintf("as the one that had the consumer %q", other),
			fmt.Sprintf("keep %s%s. To change the queue too, do that in a later release", a.problem.Queue, a.deleteNewQueue()),
			"give it its own Consumer")

	case registry.RenamedWithWaiting:
		bothNames := fmt.Sprintf("jobs already wait under both names, so add the job a second time, under another name and with %s, "+
			"until that consumer's jobs have run (an ID that has run under one name can run again under the other)", a.setting(other))
		return a.ask(fmt.Sprintf("as %q", other), bothNames, a.confirmNew())

	default:
		return a.ask(fmt.Sprintf("as %q", other), a.keepConsumer(other)+a.keepQueue(), a.confirmNew()) +
			fmt.Sprintf(" If another router of this program still has %q, give each router a Config.Name.", other)
	}
}

func (a consumerAdvice) isJob() bool { return a.own.Details.Job != nil }

// ask returns the question whether the handler is the same as another, with the fix for each answer.
func (a consumerAdvice) ask(asWhich, ifSame, ifAnother string) string {
	subject := "handler"
	if a.isJob() {
		subject = "job"
	}
	return fmt.Sprintf("Is it the same %s %s? If so, %s. If not, %s.", subject, asWhich, ifSame, ifAnother)
}

// setting returns the line of Go that gives the handler the named consumer.
func (a consumerAdvice) setting(consumer string) string {
	if a.isJob() {
		return fmt.Sprintf("jobs.Config{Consumer: %q}", consumer)
	}
	return fmt.Sprintf("router.Configure(subscriber, router.SubscriberConfig{Consumer: %q})", consumer)
}

func (a consumerAdvice) keepConsumer(consumer string) string {
	keep := "use that consumer with " + a.setting(consumer)
	if a.isJob() {
		keep += ", also in each program that sends it"
	}
	return keep
}

// keepQueue continues the result of keepConsumer.
func (a consumerAdvice) keepQueue() string {
	switch {
	case a.isJob():
		return ""
	case a.problem.Queue == registry.Queue{}:
		return ", and keep its queue or consumer group"
	default:
		return fmt.Sprintf(", and keep %s%s", a.problem.Queue, a.deleteNewQueue())
	}
}

// deleteNewQueue names the RabbitMQ queues that the rejected startup may have declared. They would collect messages.
func (a consumerAdvice) deleteNewQueue() string {
	var names []string
	for _, use := range a.own.Details.Queues {
		isGroup := use.Topic != ""
		if !isGroup && use.Name != a.problem.Queue.Name {
			names = append(names, use.String())
		}
	}

	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf(" (delete %s if this startup has created it)", strings.Join(names, " and "))
}

// ownQueue continues a fix for another handler.
func (a consumerAdvice) ownQueue() string {
	if a.isJob() {
		return ""
	}
	return ", and give it its own queue or consumer group"
}

func (a consumerAdvice) confirmNew() string {
	return "confirm its new consumer with " + a.setting(a.own.Consumer)
}

func (a consumerAdvice) confirmService() string {
	if a.own.Details.IsExplicit {
		return "accept this event"
	}
	canBeNewService := a.service != "" && !a.own.NewService && !a.problem.RouterHasRun
	if !canBeNewService {
		return a.confirmNew() + a.ownQueue()
	}
	return "set router.Config.NewService" + a.ownQueue()
}

// separate returns the fix that gives the handler a consumer which the other program does not have.
func (a consumerAdvice) separate() string {
	if a.problem.RouterHasRun {
		return "rename it" + a.ownQueue()
	}

	service := path.Base(a.own.Router.Program)
	if service == a.service { // the other program has that name too
		service += "-2"
	}
	return fmt.Sprintf("set router.Config{Service: %q, NewService: true}%s", service, a.ownQueue())
}
