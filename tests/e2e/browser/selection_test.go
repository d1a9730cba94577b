//go:build release

package browser

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A browser restores checkboxes by position, but new dead messages move the rows down.
func TestE2_SelectionNeverMovesToOtherMessages(t *testing.T) {
	openAndGoBack := func(s *session) {
		s.visit("inbox/1")
		s.back()
	}

	for _, c := range []struct {
		name     string
		browser  sharedBrowser
		comeBack func(*session)
	}{
		{"back to a cached page", browser, openAndGoBack},
		{"back to a page that loads again", uncachedBrowser, openAndGoBack},
		{"reload", browser, (*session).reload},
	} {
		t.Run(c.name, func(t *testing.T) {
			inEverySession(t, c.browser, func(t *testing.T, s *session) {
				s.addDead("chosen-1", nil)
				s.addDead("chosen-2", nil)
				s.visit("inbox")
				s.tick("chosen-1")
				s.tick("chosen-2")

				s.addDead("later-1", nil)
				s.addDead("later-2", nil)
				c.comeBack(s)

				ticked := ask[[]string](s.person, `[...document.querySelectorAll("[data-row]:has(:checked) [data-label='Message ID']")].map(cell => cell.textContent)`)
				require.Subset(t, []string{"chosen-1", "chosen-2"}, ticked)
			})
		})
	}
}
