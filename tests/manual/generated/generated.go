// Package generated keeps the generated blocks of the manual's pages in step with the code.
package generated

import (
	"os"
	"regexp"
	"testing"
)

// block matches an opening comment, the generated text and the closing comment.
var block = regexp.MustCompile(`(?s)<!-- ([a-z]+): (go test \S+(?: -run \S+)? -update) writes it -->\n(.*?)<!-- end of [a-z]+ -->\n`)

// Check fails the test unless the named block of a page contains text. With update, it writes the block instead.
func Check(t testing.TB, file, name, text string, update bool) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	page := string(data)
	for _, m := range block.FindAllStringSubmatchIndex(page, -1) {
		if page[m[2]:m[3]] != name {
			continue
		}
		want := page[:m[6]] + "\n" + text + "\n" + page[m[7]:]
		if want == page {
			return
		}
		if !update {
			t.Errorf("%s: block %q is out of date: run %s", file, name, page[m[4]:m[5]])
		} else if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Errorf("%s has no generated block %q", file, name)
}

// Strip returns a page without its generated blocks.
func Strip(page string) string {
	return block.ReplaceAllString(page, "")
}
