package introspect

import (
	"reflect"
	"runtime"
	"slices"
	"sync"
)

// errorDrivenMiddlewares names the functions of Watermill's middlewares that act on every error, and let a success pass.
var errorDrivenMiddlewares = []string{
	"github.com/ThreeDotsLabs/watermill/message/router/middleware.CircuitBreaker.Middleware" + methodValueSuffix,
	"github.com/ThreeDotsLabs/watermill/message/router/middleware.poisonQueue.Middleware" + methodValueSuffix,
	"github.com/ThreeDotsLabs/watermill/message/router/middleware.Retry.Middleware" + methodValueSuffix,
}

// WrapErrorDrivenMiddlewares replaces each CircuitBreaker, PoisonQueue and Retry that a *message.Router applies to a
// handler with the result of wrap. M is message.HandlerMiddleware. The change affects the handlers that start afterward.
//
// Watermill offers no way to intercept a handler's AddMiddleware, so this function changes the router's private list,
// under Watermill's own lock.
func WrapErrorDrivenMiddlewares[M any](router any, handler string, wrap func(M) M) (err error) {
	defer recoverAsUnreadable(&err, router)

	r := newFieldReader(router)
	list := r.fieldOfKind("middlewares", reflect.Slice)
	mu := fieldAs[*sync.RWMutex](r, "middlewaresLock")
	if mu == nil || !list.IsValid() {
		r.fail("it has no list of middlewares")
		return r.err
	}

	mu.Lock()
	defer mu.Unlock()

	for i := range list.Len() {
		r.root = list.Index(i) // the following paths start at this element
		fn := r.fieldOfKind("Handler", reflect.Func)
		applies := r.bool("IsRouterLevel") || r.string("HandlerName") == handler
		if r.err != nil {
			return r.err
		}

		if applies && slices.Contains(errorDrivenMiddlewares, runtime.FuncForPC(fn.Pointer()).Name()) {
			field := reflect.NewAt(fn.Type(), fn.Addr().UnsafePointer()).Interface().(*M)
			*field = wrap(*field)
		}
	}

	return nil
}
