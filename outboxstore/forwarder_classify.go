package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

// Error classes that tell the [Forwarder] how to handle a publisher's error. A publisher classifies
// an error with [Rejected], [Unavailable] or [Busy]. For a publisher that does not, set
// [ForwarderConfig.Classifier].
//
// An unclassified error counts as a rejection only if the forwarder has published another message
// since it claimed the failed one, which shows that the broker is available. Otherwise the message
// is retried without counting a rejection. By default, a message with unclassified errors is
// retried for about 3 hours before it becomes dead; see [ForwarderConfig.MaxRejections].
//
// After 10 consecutive unclassified errors, the forwarder treats the broker as unavailable, unless
// other results show that only some messages or topics are failing.
var (
	// ErrRejected indicates a failure caused by the message, for example because it is too large,
	// its exchange does not exist, or no queue is bound for it. It counts toward
	// [ForwarderConfig.MaxRejections].
	ErrRejected = errors.New("outboxstore: the message was rejected")
	// ErrUnavailable indicates an outage: the broker is down or is blocking publishers. It does not
	// count as a rejection. The forwarder stops claiming and retries after a backoff.
	ErrUnavailable = errors.New("outboxstore: the broker is unavailable")
	// ErrBusy indicates that one destination, such as a full queue, is temporarily not accepting
	// messages while the broker is available. It does not count as a rejection. The forwarder
	// retries that topic with backoff and continues to publish other topics.
	ErrBusy = errors.New("outboxstore: the destination is temporarily not accepting messages")
)

// Rejected wraps err so that it matches [ErrRejected], without changing its text. It returns nil if
// err is nil.
func Rejected(err error) error { return withClass(err, ErrRejected) }

// Unavailable wraps err so that it matches [ErrUnavailable], without changing its text. It returns
// nil if err is nil.
func Unavailable(err error) error { return withClass(err, ErrUnavailable) }

// Busy wraps err so that it matches [ErrBusy], without changing its text. It returns nil if err is
// nil.
func Busy(err error) error { return withClass(err, ErrBusy) }

// withClass returns an error that has the text of err, and matches both err and class in errors.Is.
func withClass(err, class error) error {
	if err == nil {
		return nil
	}
	return &classifiedError{error: err, class: class}
}

// classifiedError is a publish error together with its class. It has the text of the error alone.
type classifiedError struct {
	error
	class error
}

// Unwrap returns the original error and its class.
func (c *classifiedError) Unwrap() []error { return []error{c.error, c.class} }

// Classifier tells the forwarder how to retry after a publish error.
type Classifier interface {
	// Classify returns [ErrRejected], [ErrBusy], [ErrUnavailable], or an error that wraps one of
	// them. Any other result, including nil, leaves err unclassified. So does a panic, which is
	// logged. Classify must be safe for concurrent use and must not block.
	Classify(err error) error
}

// ClassifierFunc adapts a function to the [Classifier] interface. A nil function classifies
// nothing. To combine several brokers, return cmp.Or(classifyKafka(err), classifyAWS(err)).
type ClassifierFunc func(err error) error

// Classify returns f(err).
func (f ClassifierFunc) Classify(err error) error {
	if f == nil {
		return nil
	}
	return f(err)
}

// classOf returns the class that err matches: [ErrRejected], [ErrBusy] or [ErrUnavailable]. It
// returns nil if err is nil or unclassified.
//
// If err matches several classes, the first in this order wins, as in [forwarderSession.judge].
func classOf(err error) error {
	for _, class := range []error{ErrRejected, ErrBusy, ErrUnavailable} {
		if errors.Is(err, class) {
			return class
		}
	}
	return nil
}

// applyClassifier wraps an unclassified publish error in the class that [ForwarderConfig.Classifier]
// selects. Only the class of the classifier's result is used, so the classifier cannot turn a
// failure into a success.
//
// ctx is canceled when the graceful shutdown times out. The classifier is then skipped, because the
// forwarder itself interrupted the publish call.
func (f *Forwarder) applyClassifier(ctx context.Context, row *queue.Row, err error) (result error) {
	if err == nil || f.cfg.Classifier == nil {
		return err
	}

	interrupted := ctx.Err() != nil
	if interrupted || classOf(err) != nil {
		return err
	}

	// The classifier is application code. If it panics, treat the error as unclassified instead of stopping the
	// forwarder.
	defer func() {
		if p := recover(); p != nil {
			logClassifyPanicked.Log(f.cfg.Logger, fmt.Errorf("%v\n%s", p, debug.Stack()), f.telemetry.LogFields(row))
			result = err
		}
	}()

	if class := classOf(f.cfg.Classifier.Classify(err)); class != nil {
		return withClass(err, class)
	}

	return err
}
