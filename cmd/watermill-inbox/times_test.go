package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEveryDurationFlagHasTheSameGrammar(t *testing.T) {
	for name, command := range map[string][]string{
		"pause":      {"inbox", "pause", "billing", "--yes", "--for"},
		"reschedule": {"inbox", "reschedule", "1", "--yes", "--in"},
		"list":       {"outbox", "list", "--older-than"},
		"purge":      {"inbox", "purge", "--yes", "--dead"},
		"republish":  {"outbox", "republish", "--yes", "--since"},
	} {
		t.Run(name, func(t *testing.T) {
			e := migrated(t)
			e.schedule(t, "billing", "a")

			for _, text := range []string{"2 hours", "5 min", "2H", "1h 30m", "1d12h"} {
				e.ok(t, append(command, text)...)
			}

			for text, problem := range map[string]string{
				"200000d":  "the longest duration is 36500d",
				"2000000h": "the longest duration is 36500d",
				"1M":       "minutes or months",
				"90":       "needs a unit",
			} {
				r := e.run(t, append(command, text)...)

				assert.Equal(t, exitUsage, r.code, text)
				assert.Contains(t, r.stderr, command[len(command)-1], text)
				assert.Contains(t, r.stderr, problem, text)
			}
		})
	}
}
