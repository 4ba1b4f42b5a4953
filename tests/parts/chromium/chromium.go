// Package chromium drives Debian's Chromium, for tests that view the pages as users do.
package chromium

import (
	"context"
	_ "embed"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// Open starts a browser, which ends with the test or after this time.
func Open(t testing.TB, limit time.Duration, options ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	all := append(chromedp.DefaultExecAllocatorOptions[:len(chromedp.DefaultExecAllocatorOptions):len(chromedp.DefaultExecAllocatorOptions)],
		chromedp.NoSandbox, chromedp.IgnoreCertErrors)
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(all, options...)...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, limit)
	t.Cleanup(cancel)
	Do(t, ctx, "start Chromium")
	return ctx
}

// Do has the browser do something.
func Do(t testing.TB, ctx context.Context, what string, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(ctx, actions...); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// Is waits until something is true of the page.
func Is(t testing.TB, ctx context.Context, limit time.Duration, expression string) {
	t.Helper()
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if yes, err := chromedp.Run(ctx, chromedp.Evaluate[bool](expression)); err == nil && yes {
			return
		}
	}
	t.Fatalf("never: %s\n%s", expression, Text(ctx))
}

// Text returns the page's title and text.
func Text(ctx context.Context) string {
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.title + '\\n' + document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

//go:embed rules.js
var rules string

// Wrong finds what keeps a user from reading or using the page.
func Wrong(t testing.TB, ctx context.Context) []string {
	t.Helper()
	wrong, err := chromedp.Run(ctx, chromedp.Evaluate[[]string](rules))
	if err != nil {
		t.Fatal(err)
	}
	return wrong
}

// Screenshot saves a screenshot of the whole page, or of its visible part, to DIRECTORY/NAME.png. Without a directory it
// does nothing.
func Screenshot(t testing.TB, ctx context.Context, directory, name string, whole bool) {
	t.Helper()
	if directory == "" {
		return
	}
	take := chromedp.CaptureScreenshot()
	if whole {
		take = chromedp.FullScreenshot(100)
	}
	screenshot, err := chromedp.Run(ctx, take)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(directory, name+".png"), screenshot, 0o644); err != nil {
		t.Fatal(err)
	}
}
