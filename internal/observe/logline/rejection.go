package logline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
)

// rejection is the error for a warning that a [Policy] rejects. It has the content of the log line.
type rejection struct {
	problem

	// subject has the fields that say what the warning affects, such as the consumer. It may be empty.
	subject string
}

// problem is the part of a rejection that is equal for all handlers with the same mistake.
type problem struct {
	line
	onlyUnderStrict bool
}

func newRejection(l line, fields watermill.LogFields) rejection {
	var subject []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fmt.Sprint(fields[name])
		switch name {
		case "detail":
			l.Detail = value
		case "remedy":
			l.Remedy = value
		default:
			subject = append(subject, fmt.Sprintf("%s=%q", name, value))
		}
	}

	return rejection{line: l, subject: strings.Join(subject, " ")}
}

// Error returns the rejection on one line, as a dead letter stores it.
func (r rejection) Error() string {
	text := r.rejecter() + " rejects " + r.Event
	if r.subject != "" {
		text += " (" + r.subject + ")"
	}

	text += ": " + r.title() + "."
	if r.Detail != "" {
		text += " " + r.Detail
	}
	if r.Remedy != "" {
		text += " Fix: " + r.Remedy
	}

	return text + " To accept the risk instead, set " + r.acceptingLine()
}

func (p problem) rejecter() string {
	if p.onlyUnderStrict {
		return "Config.Strict"
	}
	return "watermill-inbox"
}

func (p problem) title() string { return strings.TrimPrefix(p.Message, warningPrefix) }

// acceptingLine returns the line of Go that accepts the warning.
func (p problem) acceptingLine() string {
	return fmt.Sprintf("AcceptWarnings: []string{%q}", p.Event)
}

// joinRejections returns one error with a paragraph for each problem, or nil if there is none. The paragraphs are
// sorted, because handlers subscribe in random order.
func joinRejections(rejections []rejection) error {
	if len(rejections) == 0 {
		return nil
	}

	subjects := map[problem][]string{}
	for _, r := range rejections {
		subjects[r.problem] = append(subjects[r.problem], r.subject)
	}

	var paragraphs []string
	for p, affected := range subjects {
		slices.Sort(affected)
		paragraphs = append(paragraphs, p.paragraph(slices.Compact(affected)))
	}

	slices.Sort(paragraphs)
	return errors.New(strings.Join(paragraphs, "\n\n"))
}

// paragraph describes the problem, with one fact per line.
func (p problem) paragraph(subjects []string) string {
	lines := []string{p.rejecter() + " rejects " + p.Event + ": " + p.title() + "."}
	add := func(label, text string) {
		if text != "" {
			lines = append(lines, "  "+label+": "+text)
		}
	}

	for _, subject := range subjects {
		add("Found", subject)
	}
	add("Consequence", p.Detail)
	add("Fix", p.Remedy)
	add("To accept the risk instead", p.acceptingLine())

	return strings.Join(lines, "\n")
}
