//go:build release

// Package browser drives the pages of package console in a real browser.
package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

// chromium returns the browser's path. It installs the Debian package if no browser is found.
var chromium = sync.OnceValues(func() (path string, err error) {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err = exec.LookPath(name); err == nil {
			return path, nil
		}
	}

	if err = services.Install(context.Background(), os.Stderr, "chromium", "fonts-dejavu-core"); err != nil {
		return "", err
	}

	return exec.LookPath("chromium")
})

// person simulates the user of a browser tab.
type person struct {
	t       *testing.T
	ctx     context.Context
	url     string // base URL of the console
	dialogs *atomic.Int32
}

// sharedBrowser starts Chromium once for all tests, because startup costs more than most of them.
type sharedBrowser func() (context.Context, error)

var (
	browser sharedBrowser = sync.OnceValues(func() (context.Context, error) { return launch() })

	// uncachedBrowser loads a page again after Back, as any browser does once its back/forward cache has dropped it.
	uncachedBrowser sharedBrowser = sync.OnceValues(func() (context.Context, error) {
		return launch(chromedp.Flag("disable-back-forward-cache", true))
	})
)

// closers end the browsers that tests have started.
var closers []context.CancelFunc

// launch starts Chromium with additional flags.
func launch(flags ...chromedp.ExecAllocatorOption) (context.Context, error) {
	path, err := chromium()
	if err != nil {
		return nil, fmt.Errorf("install chromium: apt-get install chromium: %w", err)
	}

	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.WSURLReadTimeout(patience),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true)) // avoid traffic to other hosts
	options = append(options, flags...)
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // the sandbox does not work as root
	}

	allocator, closeAll := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, closeTab := chromedp.NewContext(allocator)
	closers = append(closers, closeTab, closeAll)

	return ctx, chromedp.Do(ctx)
}

func TestMain(m *testing.M) { servicetest.VerifyTestMain(closingBrowsers{m}) }

// closingBrowsers runs the tests, and then ends the browsers, so that their goroutines do not count as leaks.
type closingBrowsers struct{ tests *testing.M }

func (c closingBrowsers) Run() int {
	code := c.tests.Run()
	for _, end := range closers {
		end()
	}
	return code
}

// start opens a tab in the shared browser.
func start(t *testing.T, url string) *person {
	testutil.Extended(t)
	ctx, err := browser()
	require.NoError(t, err)
	return tab(t, ctx, url)
}

// another opens one more tab in the same browser.
func (p *person) another() *person { return tab(p.t, p.ctx, p.url) }

// tab opens a tab and counts its JavaScript dialogs. A dialog means that a message injected a script.
func tab(t *testing.T, from context.Context, url string) *person {
	ctx, closeTab := chromedp.NewContext(from)
	t.Cleanup(closeTab)

	p := &person{t: t, ctx: ctx, url: url, dialogs: &atomic.Int32{}}
	require.NoError(t, chromedp.Listen(ctx, func(event any) {
		if _, opened := event.(*page.EventJavascriptDialogOpening); opened {
			p.dialogs.Add(1)
		}
	}))

	return p
}

func (p *person) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	require.NoError(p.t, chromedp.Do(ctx, steps...))
	require.Zero(p.t, p.dialogs.Load(), "a message has run as a script")
}

// see runs an action and returns its result.
func see[T any](p *person, action chromedp.Action[T]) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	found, err := chromedp.Run(ctx, action)
	require.NoError(p.t, err)
	return found
}

// ask evaluates an expression in the page.
func ask[T any](p *person, expression string) T {
	p.t.Helper()
	return see(p, chromedp.Evaluate[T](expression))
}

// scripted is a selector that matches once the page has loaded and its script has started.
const scripted = "footer .script:not([hidden])"

// open navigates to path and waits for the page to load.
func (p *person) open(path string) {
	p.t.Helper()
	p.do(chromedp.Navigate(p.url+path), ready(scripted))
}

// openUntil reloads a page until it contains one of parts. On a busy machine, the first loads can
// show a database timeout.
func (p *person) openUntil(path string, parts ...string) (text string) {
	p.t.Helper()

	testutil.Eventually(p.t, fmt.Sprintf("one of %q on the page %q", parts, path), func() bool {
		p.open(path)
		text = p.text()
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
	}, testutil.Within(patience), testutil.Showing(func() string { return text }))

	return text
}

// answer submits a confirmation form and clicks Continue until the action finishes.
func (p *person) answer() {
	p.t.Helper()
	p.clickAt(`//form[contains(@class, "ask")]/button`)
	for strings.Contains(p.text(), "The action paused") {
		p.click("Continue")
	}
}

// click clicks the button or link that has this text, and waits for the next page.
func (p *person) click(text string) {
	p.t.Helper()
	p.clickAt(`//main//*[self::a or self::button][contains(normalize-space(.), "` + text + `")]`)
}

func (p *person) clickAt(xpath string) {
	p.t.Helper()
	p.leave(chromedp.Click(xpath))
}

// leave runs steps that navigate to another page, and waits for that page to load.
func (p *person) leave(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ask[string](p, `document.body.dataset.left = "yes"`)
	p.do(append(steps, ready("body:not([data-left]) "+scripted))...)
}

// text returns the text of the page's main element.
func (p *person) text() string {
	p.t.Helper()
	return see(p, chromedp.Text(chromedp.CSS("main")))
}

// press sends key events like a real keyboard, so preventDefault on keydown suppresses the character.
func press(keys string) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		for _, key := range keys {
			events := kb.Encode(key) // key down, an optional character event, key up
			down := events[0]
			up := events[len(events)-1]

			if len(events) > 2 {
				down.Text = events[1].Text
			}

			for _, event := range []*input.DispatchKeyEventParams{down, up} {
				if _, err := cdp.Call(ctx, t, input.DispatchKeyEvent, *event); err != nil {
					return err
				}
			}
		}

		return nil
	})
}

func ready(selector string) chromedp.Action[chromedp.Void] {
	return chromedp.WaitReady(chromedp.CSS(selector))
}
