package browser

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A browser restores checkboxes by position, but new dead messages move the rows down.
func TestE2_SelectionNeverMovesToOtherMessages(t *testing.T) {
	for name, comeBack := range map[string]func(*session){
		"back": func(s *session) {
			s.visit("inbox/1")
			s.back()
		},
		"reload": (*session).reload,
	} {
		t.Run(name, func(t *testing.T) {
			inEverySession(t, func(t *testing.T, s *session) {
				s.addDead("chosen-1", nil)
				s.addDead("chosen-2", nil)
				s.visit("inbox")
				s.tick("chosen-1")
				s.tick("chosen-2")

				s.addDead("later-1", nil)
				s.addDead("later-2", nil)
				comeBack(s)

				ticked := ask[[]string](s.person, `[...document.querySelectorAll("[data-row]:has(:checked) [data-label='Message ID']")].map(cell => cell.textContent)`)
				require.Subset(t, []string{"chosen-1", "chosen-2"}, ticked)
			})
		})
	}
}
