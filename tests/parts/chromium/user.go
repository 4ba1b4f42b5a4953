package chromium

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// User works in a tab by what the page shows: the names of links, buttons and fields.
type User struct {
	T     testing.TB
	Tab   context.Context
	Limit time.Duration
}

// Until waits for an expression to be true of a loaded page.
func (u User) Until(format string, a ...any) {
	u.T.Helper()
	Is(u.T, u.Tab, u.Limit, "document.readyState === 'complete' && !!("+fmt.Sprintf(format, a...)+")")
}

// Reads waits for texts, in which a space stands for any white space.
func (u User) Reads(texts ...string) {
	u.T.Helper()
	for _, text := range texts {
		u.Until(`document.body.innerText.replace(/\s+/g, ' ').includes(%q)`, text)
	}
}

// Press clicks the first visible link, button or folded section with a name.
func (u User) Press(name string) {
	u.T.Helper()
	u.Until(`(e => e && (window.left = true, setTimeout(() => e.click())))([...document.querySelectorAll('a, button, summary')].find(
		e => e.checkVisibility() && !e.disabled && [e.ariaLabel, e.innerText.trim().replace(/…$/, '')].includes(%q)))`, name)
}

// Follow presses each name, and waits for the page that it leads to.
func (u User) Follow(names ...string) {
	u.T.Helper()
	for _, name := range names {
		u.Press(name)
		u.Until("!window.left")
	}
}

// Fill takes pairs of a label's beginning and a value. row names a group of fields; empty: the whole page.
func (u User) Fill(row string, pairs ...string) {
	u.T.Helper()
	within := "main"
	if row != "" {
		within = fmt.Sprintf("[role=group][aria-label=%q]", row)
	}
	for p := range slices.Chunk(pairs, 2) {
		u.Until(`(e => !e.readOnly && (e.value = %[3]q, e.dispatchEvent(new Event('input', {bubbles: true})), e.value === %[3]q))(
			[...document.querySelectorAll(%[1]q)].find(l => l.checkVisibility() && l.textContent.trim().startsWith(%[2]q)).control)`, within+" label", p[0], p[1])
	}
}

// Choose selects files for the page's file field.
func (u User) Choose(paths ...string) {
	u.T.Helper()
	Do(u.T, u.Tab, "choose files", chromedp.SetUploadFiles("input[type=file]", paths))
}
