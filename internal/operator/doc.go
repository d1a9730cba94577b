// Package operator holds the rules by which an operator selects and changes messages. The command line tool and the
// console parse a request, call this package, and print the result.
//
// A [Box] is the inbox or the outbox. An [Order] names an [Action] and its messages, either by number (the seq column)
// or with a [Filter] and a [Search]. [Order.AppliesTo] decides whether a message's state allows the action.
//
// An action changes only the messages that the user has confirmed. There are two ways to fix them:
//
//   - A command can hold its selection while it asks. [Order.Select] reads all the numbers, and [Order.Apply] changes
//     those.
//   - A web page has a time limit, and the server retains nothing between requests. [Order.Count] counts up to a limit,
//     and returns a [Confirmed], which fits into a form. [Order.ApplyConfirmed] changes what that covers.
package operator
