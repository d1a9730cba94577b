package logline

// Unreadable reports that a dependency has changed its private details. The field "detail" states the
// library's assumption.
//
// Effect: Startup fails. If a message's context values are unreadable at run time, the handler
// stops, and the message stays in the broker.
var Unreadable = Caution{
	Event:   "dependency_unreadable",
	Message: "WARNING: a dependency cannot be inspected",
	Detail:  "The library does not support this version of the dependency, and cannot check its settings.",
	Remedy:  "Upgrade watermill-inbox, or return to the previous version of the dependency.",
}
