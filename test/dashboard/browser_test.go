package dashboard

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"pillarbox/test/harness"
)

var screenshots = flag.String("screenshots", "", "save screenshots in this directory")

type browser struct {
	t   *testing.T
	ctx context.Context
}

// startBrowser fails the test if a page throws an exception, violates its Content-Security-Policy
// or requests anything that is not below origin.
func startBrowser(t *testing.T, origin string) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; run make test-suites-deps", err)
	}
	home := t.TempDir()
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.UserDataDir(home+"/profile"), chromedp.Env("HOME="+home), chromedp.DisableGPU,
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	ctx, _ = chromedp.NewContext(ctx)
	var watchers sync.WaitGroup
	t.Cleanup(func() {
		if err := chromedp.Cancel(ctx); err != nil {
			t.Errorf("close Chromium: %v", err)
		}
		stop()
		watchers.Wait()
	})
	messages, requests := chromedp.Console(ctx), chromedp.Events(ctx, network.RequestWillBeSent)
	watchers.Go(func() {
		for m, err := range messages {
			if err == nil && (m.IsException() || m.Source == "security") {
				t.Errorf("the browser reports: %v", m)
			}
		}
	})
	watchers.Go(func() {
		for r, err := range requests {
			if err == nil && !strings.HasPrefix(r.Request.URL, origin+"/") && !strings.HasPrefix(r.Request.URL, "data:") {
				t.Errorf("a page requested %s", r.Request.URL)
			}
		}
	})
	b := &browser{t, ctx}
	b.do(chromedp.EmulateViewport(1366, 768))
	return b
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, harness.Timeout)
	defer cancel()
	check(b.t, chromedp.Do(ctx, steps...))
}

// load runs steps that lead to a new page, and returns its HTTP status.
func (b *browser) load(steps ...chromedp.Action[chromedp.Void]) int64 {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, harness.Timeout)
	defer cancel()
	res, err := chromedp.RunResponse(ctx, steps...)
	check(b.t, err)
	return res.Status
}

func (b *browser) open(url string) { b.t.Helper(); b.load(chromedp.Navigate(url)) }

func (b *browser) click(selector string) int64 {
	b.t.Helper()
	return b.load(chromedp.Click(chromedp.CSS(selector)))
}

// clickInRow presses the button or link in the first row of a table that contains a text.
func (b *browser) clickInRow(table, text string) {
	b.t.Helper()
	b.load(chromedp.Click(chromedp.JSPath(fmt.Sprintf(
		`[...document.querySelectorAll(%q)].find(row => row.textContent.includes(%q)).querySelector("button, a")`, table+" tr", text))))
}

func (b *browser) fill(selector, value string) {
	b.t.Helper()
	_, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q).value = %q`, selector, value)))
	check(b.t, err)
}

// text returns the visible text of the matching elements, or the error if the page is being replaced.
func (b *browser) text(selector string) string {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](fmt.Sprintf(
		`[...document.querySelectorAll(%q)].filter(e => e.checkVisibility()).map(e => e.innerText).join("\n")`, selector)))
	if err != nil {
		return err.Error()
	}
	return text
}

// await waits, without reloading the page, until the matching elements show all texts.
func (b *browser) await(selector string, texts ...string) {
	b.t.Helper()
	for expired := range harness.Poll() {
		got := b.text(selector)
		if !slices.ContainsFunc(texts, func(want string) bool { return !strings.Contains(got, want) }) {
			return
		}
		if expired {
			b.t.Fatalf("%s does not show %q. The page is:\n%s", selector, texts, b.text("body"))
		}
	}
}

// reloadUntil is await for the list of accounts, which is cached and does not refresh itself.
func (b *browser) reloadUntil(url, selector, want string) {
	b.t.Helper()
	for expired := range harness.Poll() {
		if b.open(url); strings.Contains(b.text(selector), want) {
			return
		} else if expired {
			b.t.Fatalf("%s does not show %q. The page is:\n%s", selector, want, b.text("body"))
		}
	}
}

// expect is await for a page that must already show the texts.
func (b *browser) expect(selector string, texts ...string) {
	b.t.Helper()
	got := b.text(selector)
	for _, want := range texts {
		if !strings.Contains(got, want) {
			b.t.Errorf("%s does not show %q. The page is:\n%s", selector, want, b.text("body"))
		}
	}
}

func (b *browser) count(selector string) int {
	b.t.Helper()
	n, err := chromedp.Run(b.ctx, chromedp.Evaluate[int](fmt.Sprintf(`document.querySelectorAll(%q).length`, selector)))
	check(b.t, err)
	return n
}

func (b *browser) screenshot(name string) {
	b.t.Helper()
	if *screenshots != "" {
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		check(b.t, err)
		check(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), png, 0o644))
	}
}

func (b *browser) logIn(d *dashboard) {
	b.t.Helper()
	b.open(d.url)
	b.fill("#token", d.token)
	b.click("#login")
}
