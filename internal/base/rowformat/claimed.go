package rowformat

// ClaimedSuffix ends the lease owner of a row in inbox_stored until the start of its delivery is
// recorded. Earlier releases do not check a lease before the start. Their leases lack the suffix, so
// they count as started.
const ClaimedSuffix = " (claimed)"
