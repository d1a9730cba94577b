package recurring

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
)

// A tick is a time at which a schedule fires, and the progress is the time up to which its ticks are sent or
// skipped. The progress alone does not show that a deployment has changed the expression or renamed the service,
// and either change could send past ticks. This file describes a schedule in a storable form, and compares it with
// the stored descriptions to detect those changes.

// definition is the stored description of a schedule, as one service last ran it. Its format must
// not change, because a different value means that the schedule has changed.
type definition struct {
	progressName                           string // the name of the service's progress
	cron                                   string // six fields
	zoneDigest, topicDigest, payloadDigest string // digests of the zone's offsets, the topic and the payload
	metadataDigest                         string // empty if an earlier release has stored the definition
	newService                             bool   // see Schedule.NewService
	program                                string // see Schedule.Program
	// changedAt is the time at which the expression replaced another, or zero. Only later ticks are sent.
	changedAt time.Time
}

// Expressions and time zones are compared by their effect from sampleFrom until sampleUntil, so that
// another spelling is not a change. The period is in the past, where a zone's rules are final, and
// includes a leap day.
var (
	sampleFrom  = time.Date(2023, 1, 1, 0, 0, 0, 0, time.UTC)
	sampleUntil = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
)

// newDefinition describes the schedule as it is configured now. It identifies the time zone by its UTC offset on each
// day from sampleFrom until sampleUntil, so that two names for one zone are equal.
func (s *Schedule) newDefinition() definition {
	var offsets []byte
	for t := sampleFrom; t.Before(sampleUntil); t = t.AddDate(0, 0, 1) {
		offsets = fmt.Appendln(offsets, int(s.Cron.utcOffset(t).Seconds()))
	}

	d := definition{
		progressName:   s.Name,
		cron:           strings.Join(s.Cron.fields, " "),
		zoneDigest:     digest(offsets),
		topicDigest:    digest([]byte(s.Topic)),
		payloadDigest:  digest(s.Payload),
		metadataDigest: digestOfMetadata(s.Metadata),
		newService:     s.NewService,
		program:        s.Program,
	}

	if s.Service != "" {
		d.progressName = s.Service + "/" + s.Name
	}

	return d
}

// digest returns the first 16 bytes of the SHA-256 hash of data, in hexadecimal.
func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:16])
}

// digestOfMetadata is like digest, for the entries of metadata in the order of their keys.
func digestOfMetadata(metadata map[string]string) string {
	var entries []byte
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		entries = fmt.Appendf(entries, "%s\x00%s\x00", key, metadata[key]) // valid metadata has no NUL bytes
	}
	return digest(entries)
}

// cronOf returns the expression of d. It returns nil if that is invalid or has another time zone, because only a
// digest of the zone is stored, from which no ticks can be computed.
func (s *Schedule) cronOf(d definition) *Cron {
	if d.zoneDigest != s.configured.zoneDigest {
		return nil
	}
	if d.cron == s.configured.cron {
		return s.Cron
	}

	cron, _ := ParseCron(d.cron, s.Cron.location) // nil after an error
	return cron
}

// hasTicksOf reports whether the schedule fires at the same times as d.
func (s *Schedule) hasTicksOf(d definition) bool {
	other := s.cronOf(d)
	if other == nil || other.matchingValues != s.Cron.matchingValues {
		return false
	}

	// cronOf returns s.Cron itself for an identical expression.
	if other == s.Cron {
		return true
	}

	// Cron.matchingValues covers neither the day of the month nor the weekday, so compare those on every sample day.
	for t := sampleFrom; t.Before(sampleUntil); t = t.AddDate(0, 0, 1) {
		if other.matchesDay(t) != s.Cron.matchesDay(t) {
			return false
		}
	}

	return true
}

// mayPrecede reports whether d could be this schedule before its service was renamed. d has the same schedule name,
// because only such definitions are read. It must also have the same topic, and the same payload or times.
func (s *Schedule) mayPrecede(d definition) bool {
	if d.progressName == s.configured.progressName || d.topicDigest != s.configured.topicDigest {
		return false
	}

	return d.payloadDigest == s.configured.payloadDigest || s.hasTicksOf(d)
}

// isAlias reports whether d, for which mayPrecede holds, is this schedule under another service name. Both names run
// during a rolling rename, and must then send each tick once.
//
// Services are told apart as their consumers are: by NewService, and by the program if both have a name. One program
// can also run as several services, so schedules with different messages are never aliases.
func (s *Schedule) isAlias(d definition) bool {
	if d.newService || s.NewService {
		return false
	}

	oneIsUnnamed := s.Service == "" || d.service(s.Name) == ""
	sameProgram := d.program != "" && d.program == s.Program
	if !oneIsUnnamed && !sameProgram {
		return false
	}

	sameMetadata := d.metadataDigest == s.configured.metadataDigest || d.metadataDigest == ""
	return d.payloadDigest == s.configured.payloadDigest && sameMetadata
}

// service returns the service name of d, whose schedule has the given name.
func (d definition) service(schedule string) string {
	return strings.TrimSuffix(strings.TrimSuffix(d.progressName, schedule), "/")
}

// takeOverFrom starts the schedule as the successor of previous, at the time now. If the ticks have changed, it logs
// that, and sets s.configured.changedAt to now, so that the new expression does not send past ticks.
//
// The new changedAt would also drop a tick that both expressions have, and that became due during the restart.
// takeOverFrom lists such ticks in s.carriedTicks, which are still sent. It lists none if cronOf cannot compute the
// previous ticks.
func (s *Schedule) takeOverFrom(previous definition, now time.Time) {
	s.configured.changedAt = previous.changedAt
	if s.hasTicksOf(previous) {
		return
	}

	s.configured.changedAt = now
	s.carriedTicks = nil
	logChanged.Log(s.Logger, watermill.LogFields{"previous": previous.cron, "since": now.Format(time.RFC3339)})

	old := s.cronOf(previous)
	if old == nil {
		return
	}

	for _, tick := range s.recentTicks(previous.changedAt, now) {
		if old.firesAt(tick) {
			s.carriedTicks = append(s.carriedTicks, tick)
		}
	}
}
