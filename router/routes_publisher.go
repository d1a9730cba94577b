package router

import (
	"reflect"
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxPublisher is the type of the publishers that insert messages into an outbox.
var outboxPublisher = reflect.TypeOf(new(outboxstore.Store).Publisher())

// expectsOtherPublisher reports whether the handler was given a broker publisher that its messages
// never reach. target is the publisher to which this router forwards them, or nil.
func (s handlerSpec) expectsOtherPublisher(target message.Publisher) bool {
	own := publisherLayers(s.publisher)
	if len(own) == 0 {
		return false
	}
	if s.wrapped { // otherwise the outer layers may come from AddPublisherDecorators
		own = own[:min(leadingDelays(own)+1, len(own))]
	}
	return !slices.ContainsFunc(own, func(p message.Publisher) bool {
		return reflect.TypeOf(p) == outboxPublisher || slices.ContainsFunc(publisherLayers(target), func(t message.Publisher) bool {
			return identical(reflect.ValueOf(p), reflect.ValueOf(t))
		})
	})
}

// publisherLayers returns publisher and the publishers that it wraps, outermost first.
func publisherLayers(publisher message.Publisher) []message.Publisher {
	return unwrap.Layers(publisher)
}

// identical is like ==, but compares functions, maps and slices by address instead of panicking.
// Unlike reflect.DeepEqual, it follows no pointers, so it cannot race with a publisher in use.
func identical(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return !a.IsValid() && !b.IsValid()
	}
	same := true
	switch kind := a.Kind(); kind {
	case reflect.Func, reflect.Map, reflect.Slice:
		return a.Pointer() == b.Pointer() && (kind != reflect.Slice || a.Len() == b.Len())
	case reflect.Interface:
		return identical(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			same = same && identical(a.Field(i), b.Field(i))
		}
	case reflect.Array:
		for i := range a.Len() {
			same = same && identical(a.Index(i), b.Index(i))
		}
	default:
		return a.Equal(b)
	}
	return same
}

// unusedPublisherFields returns the fields of [logPublisherUnused].
func unusedPublisherFields(spec handlerSpec, target route) watermill.LogFields {
	fields := watermill.LogFields{"publish_topic": spec.publishTopic}
	if target.publisher == nil {
		fields["detail"] = "The messages that this handler returns are inserted into the outbox instead of being sent to the publisher that was passed to AddHandler. This router does not forward their topic."
		fields["remedy"] = "To use that publisher, set it as Config.Publisher or add it to Config.Routes. If another process forwards the topic, pass nil to AddHandler."
	} else {
		fields["route"], fields["forwarded_to"] = target.name, telemetry.TypeName(target.publisher)
	}
	return fields
}
