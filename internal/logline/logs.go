package logline

// Unreadable reports an error from package introspect. The field "detail" states the caller's assumption.
var Unreadable = Risk{
	Event:   "dependency_unreadable",
	Message: "WARNING: a dependency cannot be inspected",
	Detail:  "The library does not support this version of the dependency, and cannot check its settings.",
	Remedy:  "Upgrade watermill-inbox, or return to the previous version of the dependency.",
}
