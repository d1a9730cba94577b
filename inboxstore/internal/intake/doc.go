// Package intake keeps the inbox row that a throttled message has in its intake.
//
// An intake is a consumer that receives messages from a broker, and only stores them with Accept for a throttled
// consumer, the target. A message therefore has an inbox row under each of the two names. When the target's message
// becomes dead, a redelivery must be handled again, so the intake's row has to go too, or the intake would skip that
// redelivery as a duplicate.
package intake
