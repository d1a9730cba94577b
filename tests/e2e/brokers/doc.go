// Package brokers tests the library's guarantees end to end on a range of Watermill transports.
package brokers

import _ "github.com/watermill-inbox/watermill-inbox/router"
