package rowformat

// ClaimedSuffix ends the lease owner of a row in inbox_stored from its claim until the start of its delivery is
// recorded. While the suffix is there, no handler has seen the message, so an operator can still cancel or
// reschedule it by ending the lease. The subscriber notices that when it tries to record the start.
//
// A lease without the suffix counts as started.
const ClaimedSuffix = " (claimed)"
