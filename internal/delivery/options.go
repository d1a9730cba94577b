package delivery

import (
	"context"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Options are the publishing options of one message, such as its due time and keys.
type Options struct {
	// Envelope is an outboxstore.Envelope, or nil. Its Message must be nil, so that the options do
	// not keep the message alive.
	Envelope any
	// KeyInherited is set if the idempotency key was copied from the message's row in the inbox.
	// Publishers ignore such a key. It is unique only within one consumer, so elsewhere it could
	// make an unrelated message look like a duplicate.
	KeyInherited bool
}

// SetOptions attaches the application's options to msg. They survive msg.SetContext, and copies of
// msg do not have them.
func SetOptions(msg *message.Message, o Options) {
	a := attachmentOf(msg)
	if a == nil {
		a = &attachment{owner: weak.Make(msg), acked: msg.Acked()}
		key := address(msg)
		attachments.Store(key, a)
		runtime.AddCleanup(msg, func(a *attachment) { attachments.CompareAndDelete(key, a) }, a)
	}
	a.options.Store(&o)
}

// SetRowOptions attaches the options of a stored row to the context of msg, which was built from
// that row. They describe only this delivery, so a new context discards them.
func SetRowOptions(msg *message.Message, o Options) {
	msg.SetContext(context.WithValue(msg.Context(), rowOptionsKey{}, &rowOptions{msg, o}))
}

// OptionsOf returns the options from [SetOptions], or else those from [SetRowOptions].
func OptionsOf(msg *message.Message) Options {
	if o := attachmentOf(msg).load(); o != nil {
		return *o
	}
	if row, _ := msg.Context().Value(rowOptionsKey{}).(*rowOptions); row != nil && row.owner == msg {
		return row.Options
	}
	return Options{}
}

// CopyOptions gives a message that stands in for another the same options.
func CopyOptions(to, from *message.Message) {
	if o := attachmentOf(from).load(); o != nil {
		SetOptions(to, *o)
	} else if o := OptionsOf(from); o.Envelope != nil {
		SetRowOptions(to, o)
	}
}

type rowOptionsKey struct{}

type rowOptions struct {
	owner *message.Message // other messages can share the context
	Options
}

// attachments maps the address of a message to its *attachment. A message has no field for the
// options: SetContext replaces its context, and its metadata is copied and sent to brokers.
//
// The key is an address because creating a weak pointer for every lookup would be slow.
var attachments sync.Map

// attachment holds the options of a message until that message is garbage collected.
type attachment struct {
	owner   weak.Pointer[message.Message] // detects that a new message has reused the address
	acked   <-chan struct{}               // detects that the message was overwritten with a new one
	options atomic.Pointer[Options]
}

func address(msg *message.Message) uintptr { return reflect.ValueOf(msg).Pointer() }

// attachmentOf returns the attachment of msg, or nil.
func attachmentOf(msg *message.Message) *attachment {
	found, _ := attachments.Load(address(msg))
	if a, _ := found.(*attachment); a != nil && a.owner.Value() == msg && a.acked == msg.Acked() {
		return a
	}
	return nil
}

func (a *attachment) load() *Options {
	if a == nil {
		return nil
	}
	return a.options.Load()
}
