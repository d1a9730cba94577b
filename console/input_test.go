package console_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOversizedInputIsNotRepeated(t *testing.T) {
	b := onSQLite(t)
	long := strings.Repeat("a/", 100_000)
	b.die(t, "billing", "m", "failed")

	for _, path := range []string{long, long[:2000], "find?id=" + long, "inbox?consumer=" + long} {
		assert.Less(t, len(b.get(t, path, http.StatusRequestURITooLong)), 200)
	}

	for path, form := range map[string]string{
		"erase/dry-run": "tenant=", "erase": "id=", "inbox/1/reschedule": "due=", "inbox/pause": "name=", "outbox/resume": "name=", "change": "box=inbox&action=replay&seq=",
	} {
		status, page := b.send(t, b.form(t, path, form+long))
		assert.Equal(t, http.StatusBadRequest, status, path)
		assert.Less(t, len(page), 20_000, path)
	}
}
