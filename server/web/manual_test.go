package web

import (
	"io/fs"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/docs"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

var inside = regexp.MustCompile(`href="(/manual/[^"#]*|)(#[^"]*)?"`)

var imageTags = regexp.MustCompile(`<img src="([^"]+)"`)

// Every page of the manual can be read in the console, and every link in it and from an alarm leads to a place that is there.
func TestManual(t *testing.T) {
	w := New(invented.Calm(), nil)
	read := map[string]string{}
	page := func(path string) string {
		if _, known := read[path]; !known {
			status, text := get(t, w, path)
			if status != http.StatusOK {
				t.Errorf("%s: %d", path, status)
			}
			read[path] = text
		}
		return read[path]
	}
	leads := func(from, path, anchor string) {
		if text := page(path); anchor != "" && !strings.Contains(text, `id="`+strings.TrimPrefix(anchor, "#")+`"`) {
			t.Errorf("%s leads to %s%s, which is not there", from, path, anchor)
		}
	}
	files, err := fs.Glob(docs.Pages, "*.md")
	if err != nil || len(files) < 15 {
		t.Fatal(files, err)
	}
	for _, f := range files {
		path := manualPage(f)
		for _, m := range inside.FindAllStringSubmatch(page(path), -1) {
			if m[1] == "" {
				m[1] = path
			}
			leads(path, m[1], m[2])
		}
		for _, m := range imageTags.FindAllStringSubmatch(page(path), -1) {
			if imageData := page("/manual/" + m[1]); !strings.HasPrefix(imageData, "<svg") && !strings.HasPrefix(imageData, "\x89PNG") {
				t.Errorf("%s has the image %s, which is not there", path, m[1])
			}
		}
	}
	for code, place := range alarms.Manuals() {
		path, anchor, _ := strings.Cut(manualPage(place), "#")
		if path == "" {
			t.Errorf("alarm %s: no page for %q", code, place)
			continue
		}
		leads("alarm "+code, path, anchor)
	}
	if manualPage("../README.md") != "" || manualPage("nothing.md#x") != "" || manualPage("") != "" {
		t.Error("there are pages that there are not")
	}
}

func TestManualMenuFollowsTheContents(t *testing.T) {
	got := parseMenu("# Manual\n- [Early](pool.md)\n## B\n- [Sites](sites.md): copies\n- [Out](../README.md): x\n## Empty\n## A\r\n- [Load](load.md#x)\r\n")
	want := []menuGroup{{"B", []menuEntry{{"Sites", "/manual/sites", "copies"}}}, {"A", []menuEntry{{"Load", "/manual/load#x", ""}}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	all, err := manual()
	if err != nil {
		t.Fatal(err)
	}
	_, page := get(t, New(invented.Calm(), nil), "/manual/backup")
	_, menu, _ := strings.Cut(page, "<aside>")
	for name := range all {
		if name != contentsPage && !strings.Contains(menu, `href="/manual/`+name+`"`) {
			t.Errorf("add %s.md to docs/README.md", name)
		}
	}
}

func TestManualAllowsOnlyAnchorsAsHTML(t *testing.T) {
	c, err := chapterOf([]byte("# T\n\n## New\n<a id=\"old\"></a>\n<a id=\"older\"></a>\n\n" +
		"<a id=\"x\" class=\"wide\"></a> <b>bold</b> `<a id=\"quoted\"></a>`\n\n<div>\nblock\n</div>\n"))
	page := string(c.HTML)
	if err != nil || !strings.Contains(page, `<a id="old"></a>`) || !strings.Contains(page, `<a id="older"></a>`) || strings.Count(page, "<a") != 2 ||
		strings.Contains(page, "<b>") || strings.Contains(page, "<div") {
		t.Error(page, err)
	}
}

func TestManualServesImages(t *testing.T) {
	w := New(invented.Calm(), nil)
	for file, want := range map[string]int{"console.png": http.StatusOK, "cluster.svg": http.StatusOK, "missing.png": http.StatusNotFound} {
		if status, _ := get(t, w, "/manual/images/"+file); status != want {
			t.Errorf("%s: %d, want %d", file, status, want)
		}
	}
}
