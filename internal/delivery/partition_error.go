package delivery

import "errors"

// ErrPartitionUnavailable narrows outboxstore.ErrBusy to one partition of a topic. The forwarder then delays
// only the failed message and its ordering key. Released versions of the module router/kafka use it.
var ErrPartitionUnavailable = errors.New("the partition is unavailable")
