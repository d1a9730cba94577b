// Package introspect holds all code that depends on the private details of other modules: type identities,
// unexported fields and function names. It imports none of those modules, because that would add their clients to
// every program.
//
// A "probe" is a function of this package that reads such a detail. It returns its finding, or an error that
// matches [ErrUnreadable] if a recognized type has changed. It never panics. Its caller logs the error and assumes
// the safe answer.
//
// Add no inspection of call stacks or wrappers, and none of this library's own types or functions. Pass the fact as an
// argument, or require a method in an interface.
package introspect

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"
)

// ErrUnreadable means that a type lacks the fields or methods that a probe expects.
var ErrUnreadable = errors.New("unreadable")

// unreadableError returns an [ErrUnreadable] that names the changed type. detail says what the probe expected of it.
func unreadableError(t Type, detail string) error {
	return fmt.Errorf("%s.%s is %w: %s", t.Package, t.Name, ErrUnreadable, detail)
}

// recoverAsUnreadable converts a panic in a probe of v to an [ErrUnreadable], which it stores in *err. Package reflect
// panics if a field or method has changed. recoverAsUnreadable must be deferred directly, or recover has no effect.
func recoverAsUnreadable(err *error, v any) {
	if cause := recover(); cause != nil {
		*err = unreadableError(TypeOf(v), fmt.Sprint(cause))
	}
}

// Type identifies a named type.
type Type struct{ Package, Name string }

// TypeOf returns the type of v, or the type to which v points. It returns the zero Type for nil.
func TypeOf(v any) Type { return typeOf(reflect.TypeOf(v)) }

// typeOf is like [TypeOf] for a reflect.Type.
func typeOf(t reflect.Type) Type {
	if t == nil {
		return Type{}
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return Type{Package: t.PkgPath(), Name: t.Name()}
}

// In reports whether t is declared in a package. path is the end of that package's import path, without the owner and
// the major version, so that forks and all versions match. For example, "watermill-amqp/pkg/amqp" matches
// "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp". A repository whose name begins with "watermill-" may also have
// a suffix, as in "watermill-amqp-fork".
func (t Type) In(path string) bool {
	// The elements of both paths are compared from the end.
	rest := t.Package
	for {
		parent, got, hasParent := strings.CutLast(rest, "/")
		before, want, wantsMore := strings.CutLast(path, "/")

		// A path without a slash is its own last element.
		got = cmp.Or(got, rest)
		want = cmp.Or(want, path)

		isFork := strings.HasPrefix(want, "watermill-") && strings.HasPrefix(got, want+"-")
		matches := got == want || isFork
		if matches && !wantsMore {
			return true
		}

		// An element such as "v3" is skipped, so that path matches every major version.
		isMajorVersion := strings.TrimRight(got, "0123456789") == "v"
		if !hasParent || (!matches && !isMajorVersion) {
			return false
		}

		rest = parent
		if matches {
			path = before
		}
	}
}

// Is reports whether t has the given name and is [Type.In] the package.
func (t Type) Is(path, name string) bool { return t.Name == name && t.In(path) }
