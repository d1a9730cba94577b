module github.com/watermill-inbox/watermill-inbox/router/kafka

go 1.26.0

require (
	github.com/ThreeDotsLabs/watermill v1.5.0
	github.com/stretchr/testify v1.11.0
	github.com/twmb/franz-go v1.22.4
	github.com/twmb/franz-go/pkg/kmsg v1.15.2
)
