package introspect

import (
	"context"
	"reflect"
	"slices"
	"strings"
)

// This file finds the values in a message's context that a delivery from the inbox table would lack.

// dispensablePaths has the import paths of the packages whose context values are ignored, along with those of their
// subpackages. When the inbox retries a message, these values are either present again or not needed.
var dispensablePaths = []string{
	"github.com/ThreeDotsLabs/watermill",
	ModulePath + "/internal",
	ModulePath + "/inboxstore/internal",
	ModulePath + "/router/internal",
	ModulePath + "/router/rabbitmq",
	"os/signal", // signal.NotifyContext has its own type, but only cancels

	// Trace context and profiler labels only describe a run.
	"go.opentelemetry.io",
	"go.opencensus.io",
	"go.elastic.co/apm",
	"github.com/opentracing",
	"github.com/openzipkin",
	"github.com/getsentry/sentry-go",
	"github.com/newrelic/go-agent",
	"github.com/aws/aws-xray-sdk-go",
	"github.com/DataDog/dd-trace-go",
	"gopkg.in/DataDog/dd-trace-go.v1",
	"runtime/pprof",
	"runtime/trace",
}

// publicPackages lists the library's other packages that set context values. An in-process broker can pass those on
// from the publishing handler.
var publicPackages = []string{
	ModulePath + "/inboxstore",
	ModulePath + "/outboxstore",
	ModulePath + "/router",
	ModulePath + "/uow",
}

// HasOwnValues reports whether a subscriber or its wrapper has added a value to a message's context that a delivery
// from the inbox table would lack. The handler could fail without that value, so the router leaves such a message
// with the broker instead of storing it.
//
// subscription is the context that Subscribe received, whose values are ignored. HasOwnValues returns true if the
// contexts are unreadable.
func HasOwnValues(ctx, subscription context.Context) bool {
	return hasValuesExcept(ctx, subscription, isDispensable)
}

// HasApplicationValues is like [HasOwnValues], but also ignores the values of Watermill's transports, such as the
// transaction of watermill-sql. They belong to one delivery, and not to the message.
func HasApplicationValues(ctx, subscription context.Context) bool {
	return hasValuesExcept(ctx, subscription, func(owner string) bool {
		return isDispensable(owner) || strings.HasPrefix(owner, "github.com/ThreeDotsLabs/watermill-")
	})
}

// isDispensable reports whether a retry can do without the context values of the package owner.
func isDispensable(owner string) bool {
	matches := func(path string) bool {
		rest, found := strings.CutPrefix(owner, path)
		return found && (rest == "" || rest[0] == '/')
	}

	return slices.ContainsFunc(dispensablePaths, matches) || slices.Contains(publicPackages, owner)
}

// hasValuesExcept reports whether ctx has a value that subscription lacks, from a package that is not ignored.
func hasValuesExcept(ctx, subscription context.Context, ignored func(owner string) bool) bool {
	walk := walkContexts(ctx, subscription)
	for walk.next() {
		key := walk.key

		// owner is the package that added this context: that of its key, or of its type if it has no key.
		owner := walk.contextType.PkgPath()
		if key != nil {
			owner = TypeOf(key).Package
		}

		if key == nil && owner == "context" { // a standard context without a value
			continue
		}

		// A retry restores the values of watermill-kafka, but only those with the expected types.
		if isKafkaKey(key) {
			if knownKafkaKeyNumber(key, ctx.Value(key)) == 0 {
				return true
			}
			continue
		}

		if !ignored(owner) && !hasSameValue(ctx, subscription, key) {
			return true
		}
	}

	// Finding no value proves nothing if contextEntries cannot read the contexts of this Go release.
	return CheckContexts() != nil
}

// hasSameValue reports whether subscription has the same value for key as ctx, so that a retry has it too. That
// happens if a subscriber derives its contexts from the application's root context, and not from subscription.
func hasSameValue(ctx, subscription context.Context, key any) bool {
	if key == nil || subscription == nil {
		return false
	}

	value := subscription.Value(key)
	return value != nil && reflect.ValueOf(value).Comparable() && value == ctx.Value(key)
}
