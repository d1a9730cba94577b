package msgstate

// ReusedRisk tells an operator why a "reused-" row is replayed only on request.
const ReusedRisk = "A reused- row holds a payload that arrived with the ID of another message. " +
	"It may be a duplicate, so its replay may repeat that message's effect, such as a charge."
