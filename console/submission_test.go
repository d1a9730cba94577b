package console_test

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// withCookies makes the bench's client retain cookies, as a browser does.
func (b *bench) withCookies(t *testing.T) *bench {
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	b.server.Client().Jar = jar
	return b
}

// pauseForm returns the fields of a freshly loaded form that pauses a consumer.
func (b *bench) pauseForm(t *testing.T, consumer string) []string {
	return fields(b.get(t, "inbox/pause?name="+consumer, http.StatusOK))
}

func TestEveryPostedFormHasAnID(t *testing.T) {
	files, err := filepath.Glob("assets/*.html")
	require.NoError(t, err)
	require.NotEmpty(t, files)

	postedForm := regexp.MustCompile(`(?s)<form[^>]* method="post".*?</form>`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)

		for _, form := range postedForm.FindAllString(string(text), -1) {
			require.Contains(t, form, `{{template "form id" `, file)
		}
	}
}

func TestAnotherReplicaRecognizesARepeatedForm(t *testing.T) {
	b := onSQLite(t).withCookies(t)
	form := b.pauseForm(t, "billing")
	b.post(t, "inbox/pause", http.StatusOK, form...)
	b.post(t, "inbox/resume", http.StatusOK, "name", "billing")

	jar := b.server.Client().Jar
	b.serve(t)
	b.server.Client().Jar = jar

	require.Contains(t, b.post(t, "inbox/pause", http.StatusConflict, form...), "already submitted")
	require.Equal(t, 1, b.log.Count("info", "action=pause"), b.log)
}

func TestOnlyTheSameSubmissionIsARepeat(t *testing.T) {
	b := onSQLite(t).withCookies(t)
	form := b.pauseForm(t, "billing")
	b.post(t, "inbox/pause", http.StatusOK, form...)

	t.Run("other input on a restored page", func(t *testing.T) {
		b.post(t, "inbox/resume", http.StatusOK, "name", "billing")

		require.Contains(t, b.post(t, "inbox/pause", http.StatusOK, append(form, "reason", "outage")...), "is paused.")
	})

	t.Run("the same input on a new page", func(t *testing.T) {
		b.post(t, "inbox/resume", http.StatusOK, "name", "billing")

		require.Contains(t, b.post(t, "inbox/pause", http.StatusOK, b.pauseForm(t, "billing")...), "is paused.")
	})
}

func TestFormIsNotRepeatedAfterTheCookieHasDroppedIt(t *testing.T) {
	const submissionsInCookie = 50
	b := onSQLite(t).withCookies(t)
	first := b.pauseForm(t, "billing")
	b.post(t, "inbox/pause", http.StatusOK, first...)

	for i := range submissionsInCookie {
		require.Contains(t, b.post(t, "inbox/pause", http.StatusConflict, first...), "already submitted")
		b.post(t, "inbox/pause", http.StatusOK, b.pauseForm(t, fmt.Sprint("consumer-", i))...)
	}

	require.Contains(t, b.post(t, "inbox/pause", http.StatusConflict, first...), "too old")
}
