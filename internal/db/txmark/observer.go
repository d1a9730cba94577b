package txmark

import "context"

// An Observer learns what application code does with a context, as far as the library can see it.
// The library cannot see the statements that run on a driver's transaction.
//
// delivery.Effects implements it for throttle.Intake, a handler that stores a broker's messages for a throttled
// consumer. If such a message later dies, the inbox deletes the intake's inbox row, so that the message can pass the
// intake again. That is safe only if the intake's handler did nothing but store the message, because a second run
// would repeat any other effect.
type Observer interface {
	// UsedDatabase is called before a call gets a transaction or an ambient database, with which it can read or write.
	UsedDatabase(ctx context.Context)
	// AddedEffect is called for an effect that takes place when the handler's work commits, such as a buffered message.
	AddedEffect()
}

// ObserverKey is the context key of the [Observer].
type ObserverKey struct{}

// NoteUse calls [Observer.UsedDatabase] if ctx has an observer.
func NoteUse(ctx context.Context) {
	if observer, ok := ctx.Value(ObserverKey{}).(Observer); ok {
		observer.UsedDatabase(ctx)
	}
}

// NoteEffect calls [Observer.AddedEffect] if ctx has an observer.
func NoteEffect(ctx context.Context) {
	if observer, ok := ctx.Value(ObserverKey{}).(Observer); ok {
		observer.AddedEffect()
	}
}

// Unobserved returns a context without the observer, for the library's own statements during a handler's run. A lease
// renewal, for example, would otherwise count as an effect of the handler.
func Unobserved(ctx context.Context) context.Context {
	return context.WithValue(ctx, ObserverKey{}, nil)
}

// DeliveryKey is the context key of the delivery, for the packages that cannot import package delivery.
type DeliveryKey struct{}

// RecordRefusal keeps the delivery of ctx, if there is one, from running its dead hook.
func RecordRefusal(ctx context.Context) {
	if delivery, ok := ctx.Value(DeliveryKey{}).(interface{ RecordRefusal() }); ok {
		delivery.RecordRefusal()
	}
}
