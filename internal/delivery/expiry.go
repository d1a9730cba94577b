package delivery

import "fmt"

// MinExpiredLeases is the lowest number of expired leases that makes a message dead. A crash also ends
// the leases of healthy messages, which need several rounds to stop running together with its cause.
const MinExpiredLeases = 5

// ExpiredLeasesError returns the last error of a stored message after n expired leases.
func ExpiredLeasesError(n int) error {
	return fmt.Errorf("the lease expired before the delivery finished; the process may have crashed (expired leases: %d)", n)
}
