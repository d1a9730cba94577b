// Package messages implements the commands that inspect and change messages: find, failures,
// stats, erase, inbox and outbox.
//
// The commands only parse and print. The rules for listing, selecting and changing messages are in
// the library's package operator, which the console uses too.
//
// Most files hold one command. inbox.go and outbox.go list the subcommands of their group, with
// the filters and JSON objects that those share. Start with the file for your subject:
//
//   - state.go names the states of a message.
//   - operation.go runs the bulk changes: replay, requeue, retry, give-up, republish and discard.
//     inbox_operations.go, outbox_operations.go and outbox_republish.go define them.
//   - box.go describes the inbox and the outbox to the commands that work on both: the bulk
//     changes, pause, resume, cancel and reschedule.
//   - search.go reports on --payload-contains and --metadata in lists and bulk changes.
//
// A message's number, which users pass as an argument, is the seq column of its row. The comments
// of the JSON types become part of docs/reference/cli.md.
package messages
