package msgstate

// ReusedRisk tells an operator why a "reused-" row is replayed only on request. If a message arrives with the ID of
// another message but a different payload, the inbox can keep it as a dead message under a generated ID that starts
// with "reused-". The library cannot tell whether it is a new message or a duplicate.
const ReusedRisk = "A reused- row holds a payload that arrived with the ID of another message. " +
	"It may be a duplicate, so its replay may repeat that message's effect, such as a charge."
