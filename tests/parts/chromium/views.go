package chromium

import (
	"context"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// View is a screen and a colour scheme.
type View struct {
	Name          string
	Width, Height int64
	Scheme        string
}

var (
	wide, phone = View{"wide", 1280, 850, "light"}, View{"phone", 390, 800, "light"}
	// Views have both colours, and Widths all widths at which pages are laid out in another way.
	Views  = []View{wide, {"dark", 1280, 850, "dark"}, phone, {"phone-dark", 390, 800, "dark"}}
	Widths = []View{wide, {"narrow", 1000, 700, "light"}, phone}
)

// longest is how much of a page its screenshot covers, in pixels.
const longest = 3000

// Inspect fails the test for what is wrong with the open page in some views. Where a directory is given, it gets NAME-VIEW.png of each.
func Inspect(t testing.TB, ctx context.Context, directory, name string, views []View) {
	t.Helper()
	for _, v := range views {
		Do(t, ctx, name, chromedp.EmulateViewport(v.Width, v.Height))
		colours := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: v.Scheme}}}
		if _, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, colours); err != nil {
			t.Fatal(err)
		}
		for _, w := range Wrong(t, ctx) {
			t.Errorf("%s, %s: %s", name, v.Name, w)
		}
		if directory == "" {
			continue
		}
		height, err := chromedp.Run(ctx, chromedp.Evaluate[int]("document.documentElement.scrollHeight"))
		if err != nil {
			t.Fatal(err)
		}
		if height > longest {
			Do(t, ctx, name, chromedp.EmulateViewport(v.Width, longest))
		}
		Screenshot(t, ctx, directory, name+"-"+v.Name, height <= longest)
	}
}
