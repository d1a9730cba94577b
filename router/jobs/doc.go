// Package jobs runs background jobs with typed JSON payloads. [Add] adds a handler to a router, and returns the [Job]
// that sends to it:
//
//	remind := jobs.Add(r, "remind", sendReminder, jobs.Config{Mode: router.Leased})
//	err := remind.Send(ctx, Reminder{Invoice: id}, jobs.Options{ID: "remind-" + id, DueAt: due})
//
// A job is a message of the durable inbox, so it needs no broker. It has the retries, dead letters and operator
// controls of any other message. See docs/jobs.md.
package jobs
