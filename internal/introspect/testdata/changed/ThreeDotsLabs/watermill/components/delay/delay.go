// Package delay imitates a release whose publisher holds no PublisherConfig.
package delay

import "github.com/ThreeDotsLabs/watermill/message"

type Publisher struct{ message.Publisher }
