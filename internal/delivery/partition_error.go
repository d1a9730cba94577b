package delivery

import "errors"

// ErrPartitionUnavailable narrows outboxstore.ErrBusy to one partition of a topic. The forwarder then delays
// only the failed message and its ordering key.
var ErrPartitionUnavailable = errors.New("the partition is unavailable")
