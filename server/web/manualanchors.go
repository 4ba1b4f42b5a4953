package web

import (
	"io"
	"regexp"
	"strings"
	"unicode"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/renderer"
)

var (
	linkText  = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	oldAnchor = regexp.MustCompile(`^<a id="[a-z0-9_-]+">$`)
)

// githubAnchors derives heading IDs as GitHub does, because the manual's links rely on them.
type githubAnchors struct{}

func (githubAnchors) Generate(heading []byte, _ ast.NodeKind) []byte {
	return []byte(strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, linkText.ReplaceAllString(strings.TrimSpace(string(heading)), "$1")))
}

// renderOldAnchor renders <a id="name"></a>, which keeps links to a renamed heading working. It drops all other inline
// HTML.
func renderOldAnchor(w io.Writer, page []byte, n ast.Node, entering bool, _ renderer.Context) (_ ast.WalkStatus, err error) {
	if tag := n.(*ast.RawHTML).Value.Value(page); entering && oldAnchor.MatchString(tag) {
		_, err = io.WriteString(w, tag+"</a>")
	}
	return ast.WalkSkipChildren, err
}
