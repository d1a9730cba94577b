package erasure

// MaxUnfinished is the greatest length of the list Unfinished in an inbox.EraseResult.
const MaxUnfinished = 100
