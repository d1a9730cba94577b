//go:build extended

package middlewares_test

import (
	"reflect"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// droppers are the middlewares that may choose to drop a message.
var droppers = []string{"filter", "IgnoreErrors", "PoisonQueue"}

// run is the state of one pass through the middlewares. It is not in the context, because the observers must not
// change anything that the library can notice.
type run struct {
	passed         bool // the message has passed all middlewares
	handlerStarted bool
	inner          outcome // as the latest observer to return has seen it
}

type outcome int

const (
	noSuccess outcome = iota // an error, a panic, or no call
	success
	drop
)

func (r *recorder) runOf(msg *message.Message) *run {
	current, _ := r.runs.Load(runKey(msg))
	return current.(*run)
}

// runKey identifies a message by its metadata map. Behind InstantAck, the handler gets a copy that shares this map.
func runKey(msg *message.Message) any { return reflect.ValueOf(msg.Metadata).UnsafePointer() }

// observedStack returns new middlewares, with an observer on each side of each of them.
func (a *application) observedStack() []message.HandlerMiddleware {
	stack := []message.HandlerMiddleware{a.outermost}
	for _, name := range a.Stack {
		stack = append(stack, a.outside(name), a.newMiddleware(name))
	}
	return append(stack, a.outside("the handler"), a.innermost)
}

func (r *recorder) outermost(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		r.record(entered, msg.Metadata, "")
		current := &run{}
		r.runs.Store(runKey(msg), current)

		defer func() {
			if value := recover(); value != nil {
				r.record(failed, msg.Metadata, "panic")
				panic(value)
			}
		}()

		produced, err := next(msg)
		switch {
		case err == nil:
		case inbox.Transient(err):
			r.record(interrupted, msg.Metadata, err.Error())
		case current.passed:
			r.record(failed, msg.Metadata, err.Error())
		default:
			r.record(rejected, msg.Metadata, err.Error())
		}

		return produced, err
	}
}

// outside observes the result of the named middleware.
func (r *recorder) outside(name string) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			current := r.runOf(msg)
			seen := noSuccess
			current.inner = noSuccess
			defer func() { current.inner = seen }()

			produced, err := next(msg)
			switch {
			case err != nil:
			case current.inner == drop:
				seen = drop
			case current.inner == noSuccess && slices.Contains(droppers, name):
				seen = drop
				r.record(dropped, msg.Metadata, name)
			default:
				seen = success
				r.record(succeeded, msg.Metadata, "")
			}

			return produced, err
		}
	}
}

// innermost records why the handler did not start.
func (r *recorder) innermost(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		current := r.runOf(msg)
		ctx := msg.Context()
		current.passed = true

		current.handlerStarted = false
		produced, err := next(msg)
		switch {
		case current.handlerStarted:
		case err == nil:
			r.record(skipped, msg.Metadata, "")
		case inbox.Transient(err), ctx.Err() != nil:
			r.record(stopped, msg.Metadata, err.Error())
		default:
			r.record(aborted, msg.Metadata, err.Error())
		}

		return produced, err
	}
}
