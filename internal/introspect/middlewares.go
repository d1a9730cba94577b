package introspect

import (
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// Watermill's router has no accessor for its middlewares. This file reads its private list, and identifies each
// middleware by the name of its function.

// CustomMiddlewares returns the function names of the middlewares that a *message.Router applies to a handler, except
// Watermill's and this library's.
//
// With an outbox, an outer middleware does not receive the messages that the handler returns. Package router lists
// these names in its warning about that.
func CustomMiddlewares(router any, handler string) (names []string, err error) {
	// The middlewares that could be read are returned together with an error.
	list, err := readMiddlewares(router, handler)
	for _, f := range list {
		if f != nil && !isBuiltIn(f) {
			names = append(names, describeFunc(f))
		}
	}

	return names, err
}

// HasMiddlewares reports whether a *message.Router may apply a middleware to a handler, except those that package
// router adds. It returns true if the handler or the middlewares are unknown.
//
// Without such a middleware, the stages assume that nothing changes a message on its way to the handler. An unknown
// case must therefore count as true.
func HasMiddlewares(router any, handler string) bool {
	list, err := readMiddlewares(router, handler)
	if err != nil {
		return true
	}
	if handler == "" { // without its name, the handler's own middlewares cannot be found
		return true
	}

	return slices.ContainsFunc(list, func(f *runtime.Func) bool {
		return f == nil || !isFromRouterPackage(f)
	})
}

// HasMiddleware reports whether a *message.Router applies a middleware to a handler that is a value of the given
// method, as [IsMethodValue] does. If the router's list is unreadable, [CustomMiddlewares] reports that.
func HasMiddleware(router any, handler string, method any) bool {
	list, _ := readMiddlewares(router, handler)
	return slices.ContainsFunc(list, func(f *runtime.Func) bool { return isValueOf(f, method) })
}

// IsMethodValue reports whether the function fn is a method value, such as d.Middleware, of the method expression
// method, such as (*Deduplicator).Middleware.
func IsMethodValue(fn, method any) bool { return isValueOf(functionOf(fn), method) }

func isValueOf(f *runtime.Func, method any) bool {
	return f != nil && f.Name() == functionOf(method).Name()+methodValueSuffix
}

// methodValueSuffix is what the compiler adds to the name of a method value.
const methodValueSuffix = "-fm"

// readMiddlewares returns the functions of the middlewares that apply to a handler: the router-level ones and its own.
// An element is nil if the runtime cannot identify the function. It holds Watermill's own lock while it reads the list.
func readMiddlewares(router any, handler string) (functions []*runtime.Func, err error) {
	r := newFieldReader(router)
	list := r.fieldOfKind("middlewares", reflect.Slice)
	mu := fieldAs[*sync.RWMutex](r, "middlewaresLock")
	if mu == nil || !list.IsValid() {
		r.fail("it has no list of middlewares")
		return nil, r.err
	}

	mu.RLock()
	defer mu.RUnlock()

	for i := range list.Len() {
		r.root = list.Index(i) // the following paths start at this element
		fn := r.fieldOfKind("Handler", reflect.Func)
		owner := r.string("HandlerName")
		isRouterLevel := r.bool("IsRouterLevel")
		if fn.IsValid() && (isRouterLevel || owner == handler) {
			functions = append(functions, runtime.FuncForPC(fn.Pointer()))
		}
	}

	return functions, r.err
}

// describeFunc adds the position to a function's name, because a closure has no useful name.
func describeFunc(f *runtime.Func) string {
	name, isMethod := strings.CutSuffix(path.Base(f.Name()), methodValueSuffix)
	if isMethod { // a method value has no position
		return name
	}
	file, line := f.FileLine(f.Entry())
	return fmt.Sprintf("%s (%s:%d)", name, path.Base(file), line)
}

// isBuiltIn reports whether f is a middleware of Watermill or of this library.
func isBuiltIn(f *runtime.Func) bool {
	return strings.HasPrefix(f.Name(), "github.com/ThreeDotsLabs/watermill/") ||
		isFromRouterPackage(f) ||
		strings.HasPrefix(f.Name(), ModulePath+"/middleware.") ||
		strings.HasPrefix(f.Name(), ModulePath+"/internal/stage/")
}

// isFromRouterPackage reports whether f is declared in this library's package router or routertest.
func isFromRouterPackage(f *runtime.Func) bool {
	return strings.HasPrefix(f.Name(), ModulePath+"/router.") ||
		strings.HasPrefix(f.Name(), ModulePath+"/router/routertest.")
}
