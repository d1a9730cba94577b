package storeapi

import "errors"

// ErrBodyDoesNotFit is what a job's webhook returns instead of an event's ID, if valid JSON does not decode into the
// job's type. Its text is safe to send and to log, unlike the decoder's error, which can quote the body.
var ErrBodyDoesNotFit = errors.New("the body does not decode into the job's type")
