// Package sqlite3 stands in for github.com/ncruces/go-sqlite3, on which the library must not depend.
package sqlite3

// ErrorCode is an error itself, and implements net.Error.
type ErrorCode uint16

func (ErrorCode) Error() string   { return "sqlite3: database or disk" }
func (ErrorCode) Temporary() bool { return false }
func (ErrorCode) Timeout() bool   { return false }

// Error has a Code method that does not return int.
type Error struct{ ErrorCode }

func (e *Error) Error() string { return e.ErrorCode.Error() }

func (e *Error) Code() ErrorCode { return e.ErrorCode }
