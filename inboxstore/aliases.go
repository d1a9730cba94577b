package inboxstore

import "github.com/watermill-inbox/watermill-inbox/inbox"

// These aliases are for programs in which a variable named inbox hides the package.

// Pause is the argument of [Store.Pause].
type Pause = inbox.Pause

// Erasure is the argument of [Store.Erase].
type Erasure = inbox.Erasure
