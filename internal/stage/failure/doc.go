// Package failure says what an error means to the stages: whether it is permanent, counts as an attempt, or may be
// retried or dead-lettered. It only marks and classifies errors. Package attempts acts on them.
//
//   - marks.go has the marks and sentinels that pass from one stage to another.
//   - filters.go has the questions that the retry and dead-letter stages ask.
//   - run.go turns a panic, a nack or a cancellation into an error.
//   - outage.go waits out an unavailable database.
package failure
