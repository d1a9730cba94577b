package transport

import (
	"fmt"
	"path"
	"reflect"
	"runtime"
	"strings"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"
)

// CustomMiddlewares returns the function names of the middlewares that a *message.Router applies to a
// handler, except Watermill's and this library's. Watermill does not export that
// list, so readable is false if its fields have changed.
func CustomMiddlewares(router any, handler string) (names []string, readable bool) {
	v := reflect.Indirect(reflect.ValueOf(router))
	list, lock := field(v, "middlewares"), field(v, "middlewaresLock")
	if list.Kind() != reflect.Slice || !lock.CanAddr() || lock.Type() != reflect.TypeFor[sync.RWMutex]() {
		return nil, false
	}
	mu := (*sync.RWMutex)(lock.Addr().UnsafePointer())
	mu.RLock()
	defer mu.RUnlock()
	for i := range list.Len() {
		entry := list.Index(i)
		fn, owner, forAll := field(entry, "Handler"), field(entry, "HandlerName"), field(entry, "IsRouterLevel")
		if fn.Kind() != reflect.Func || owner.Kind() != reflect.String || forAll.Kind() != reflect.Bool {
			return nil, false
		}
		if f := runtime.FuncForPC(fn.Pointer()); f != nil && (forAll.Bool() || owner.String() == handler) && !isBuiltIn(f) {
			names = append(names, describeFunc(f))
		}
	}
	return names, true
}

// describeFunc adds the position to a function's name, because a closure has no useful name.
func describeFunc(f *runtime.Func) string {
	name, isMethod := strings.CutSuffix(path.Base(f.Name()), "-fm")
	if isMethod { // a method value has no position
		return name
	}
	file, line := f.FileLine(f.Entry())
	return fmt.Sprintf("%s (%s:%d)", name, path.Base(file), line)
}

func isBuiltIn(f *runtime.Func) bool {
	// The closure of an inlined constructor, such as Timeout, is named after its caller, but keeps its file.
	return strings.HasPrefix(f.Name(), "github.com/ThreeDotsLabs/watermill/") ||
		strings.HasPrefix(f.Name(), "github.com/watermill-inbox/watermill-inbox/router.") ||
		strings.HasPrefix(f.Name(), "github.com/watermill-inbox/watermill-inbox/router/routertest.") ||
		strings.HasPrefix(f.Name(), "github.com/watermill-inbox/watermill-inbox/middleware.") ||
		sourceDir(f) == sourceDir(runtime.FuncForPC(reflect.ValueOf(message.NewRouter).Pointer()))+"/router/middleware"
}

func sourceDir(f *runtime.Func) string {
	file, _ := f.FileLine(f.Entry())
	return path.Dir(file)
}
