// Package console provides a web console (admin UI) for the inbox and the outbox. It lists messages
// by state, groups failures by error, and lets operators replay, retry, edit, discard, cancel and
// erase messages, and pause consumers and outbox topics.
//
// The console is an [http.Handler]. It has no authentication, so mount it behind your own login:
//
//	page, err := console.New(console.Config{Inbox: inbox, Outbox: outbox, Access: access})
//	mux.Handle("/messages/", http.StripPrefix("/messages", login(page)))
//
// Set the server's ReadTimeout, so that an unfinished request cannot hold a connection indefinitely.
//
// The templates, style sheet and script are embedded in the binary. Only keyboard shortcuts,
// auto-refresh, copy buttons, "Select all" and Shift-click selection require JavaScript.
package console
