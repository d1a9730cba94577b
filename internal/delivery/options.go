package delivery

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/ThreeDotsLabs/watermill/message"
)

// This file attaches publishing options to a message, which has no field for them. There are two sources. The
// application's options live in a global map, beside the message. The options of a stored row live in the context of
// the message that was built from that row.

// Options are the publishing options of one message, such as its due time and keys.
type Options struct {
	// Envelope is an outboxstore.Envelope, or nil. It has no static type, because this package cannot import
	// outboxstore. Its Message must be nil, so that the options do not keep the message alive.
	Envelope any
	// KeyInherited is set if the idempotency key was copied from the message's row in the inbox.
	// Publishers ignore such a key. It is unique only within one consumer, so elsewhere it could
	// make an unrelated message look like a duplicate.
	KeyInherited bool
	// Forwarded is set if the outbox's forwarder publishes the message, instead of the application.
	Forwarded bool
}

// SetOptions attaches the application's options to msg. They survive msg.SetContext, and copies of
// msg do not have them.
func SetOptions(msg *message.Message, o Options) {
	a := attachmentOf(msg)
	if a == nil {
		a = attach(msg)
	}
	a.options.Store(&o)
}

// SetRowOptions attaches the options of a stored row to the context of msg, which was built from
// that row. They describe only this delivery, so a new context discards them.
func SetRowOptions(msg *message.Message, o Options) {
	row := &rowOptions{owner: msg, Options: o}
	msg.SetContext(context.WithValue(msg.Context(), rowOptionsKey{}, row))
}

// OptionsOf returns the options from [SetOptions], or else those from [SetRowOptions].
func OptionsOf(msg *message.Message) Options {
	if o := attachmentOf(msg).loadOptions(); o != nil {
		return *o
	}
	return RowOptionsOf(msg)
}

// CopyOptions copies the result of [OptionsOf] from one message to another that replaces it. The options keep their
// source: those of a row go into the new message's context, so that [RowOptionsOf] still finds them.
func CopyOptions(to, from *message.Message) {
	if o := attachmentOf(from).loadOptions(); o != nil {
		SetOptions(to, *o)
		return
	}

	if o := OptionsOf(from); o.Envelope != nil {
		SetRowOptions(to, o)
	}
}

type rowOptionsKey struct{}

type rowOptions struct {
	owner *message.Message // other messages can share the context
	Options
}

// attachments maps the ack channel of a message to its *attachment. A message has no field for the
// options: SetContext replaces its context, and its metadata is copied and sent to brokers.
//
// The message's pointer cannot be the key, because the map would keep the message alive. The channel usually identifies
// the message too, but shallow copies share one, and struct literals have none. A message whose channel is already a
// key is stored under its messageRef instead. That is only the fallback, because each such lookup must make a weak
// pointer, which is slow.
var (
	attachments sync.Map
	refKeyCount atomic.Int64 // the number of keys of type messageRef
)

// messageRef identifies a message without keeping it alive.
type messageRef struct {
	owner weak.Pointer[message.Message]
	acked <-chan struct{} // detects that the message was overwritten with a new one
}

// attachment holds the options of a message until that message is garbage collected.
type attachment struct {
	messageRef
	options atomic.Pointer[Options]
}

func refOf(msg *message.Message) messageRef {
	return messageRef{owner: weak.Make(msg), acked: msg.Acked()}
}

// attach adds an empty attachment for msg, which is removed when msg is garbage collected.
func attach(msg *message.Message) *attachment {
	a := &attachment{messageRef: refOf(msg)}

	// The channel is taken if a shallow copy of msg, or another message without a channel, already has options.
	if _, taken := attachments.LoadOrStore(a.acked, a); taken {
		refKeyCount.Add(1)
		attachments.Store(a.messageRef, a)
	}

	runtime.AddCleanup(msg, func(a *attachment) {
		// The attachment is stored under its channel, or else under its messageRef.
		if !attachments.CompareAndDelete(a.acked, a) {
			attachments.Delete(a.messageRef)
			refKeyCount.Add(-1)
		}
	}, a)

	return a
}

// attachmentOf returns the attachment of msg, or nil.
func attachmentOf(msg *message.Message) *attachment {
	found, _ := attachments.Load(msg.Acked())

	// The attachment under this channel can belong to another message, such as a shallow copy.
	if a, _ := found.(*attachment); a != nil && a.owner.Value() == msg {
		return a
	}

	// Skip the slow lookup by weak pointer unless some attachment needs it.
	if refKeyCount.Load() == 0 {
		return nil
	}

	found, _ = attachments.Load(refOf(msg))
	a, _ := found.(*attachment)
	return a
}

// loadOptions returns the attached options, or nil. a may be nil.
func (a *attachment) loadOptions() *Options {
	if a == nil {
		return nil
	}
	return a.options.Load()
}

// RowOptionsOf returns the options from [SetRowOptions], even if [SetOptions] has replaced them. The outbox uses them
// to tell a due time that was inherited from the row from one that the application has set.
func RowOptionsOf(msg *message.Message) Options {
	if row, _ := msg.Context().Value(rowOptionsKey{}).(*rowOptions); row != nil && row.owner == msg {
		return row.Options
	}
	return Options{}
}
