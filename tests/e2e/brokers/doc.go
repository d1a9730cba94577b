// Package brokers proves that the library keeps its promises on brokers for which it has no package of its own.
package brokers

import _ "github.com/watermill-inbox/watermill-inbox/router"
