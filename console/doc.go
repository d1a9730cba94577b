// Package console provides a web console (admin UI) for the inbox and the outbox. It lists messages
// by state, groups failures by error, and lets operators replay, retry, edit, discard, cancel and
// erase messages, and pause consumers and outbox topics.
//
// [New] creates the console from a [Config], and [Access] states what each user may do. The console
// is an [http.Handler]. It has no authentication, so mount it behind your own login:
//
//	page, err := console.New(console.Config{Inbox: inbox, Outbox: outbox, Access: access})
//	mux.Handle("/messages/", http.StripPrefix("/messages", login(page)))
//
// Set the server's ReadTimeout, so that an unfinished request cannot hold a connection indefinitely.
//
// The templates, style sheet and script are embedded in the binary. Only keyboard shortcuts,
// auto-refresh, copy buttons, "Select all" and Shift-click selection require JavaScript.
package console

// Where to start reading:
//
//   - console.go builds the handler, and routes.go maps each URL to its function. respond.go renders
//     the templates in assets, which call the exported methods of this package's private types.
//   - Package internal/operator selects, counts and changes messages, as it does for the CLI. box.go
//     wraps its inbox and outbox, and row.go adds what the templates show of a message.
//   - A list: list.go serves it, and tabs.go defines one for each state. filter.go parses its URL.
//   - An action, such as Replay: actions.go has its words, and order.go parses the request to run one.
//     confirm.go serves the confirmation, and change.go the result.
//   - The overview: overview.go serves it, report.go gathers its data, and summary.go finds the
//     problems. sampler.go caches the counts, and intervals.go sets how often they are read.
//   - The search box: find.go looks up IDs and keys, and find_contents.go searches both boxes.
//   - One message: message.go shows it, and edit.go edits it.
