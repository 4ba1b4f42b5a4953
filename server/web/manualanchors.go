package web

import (
	"regexp"

	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/renderer"
	"github.com/yuin/goldmark/util"
)

// oldAnchors renders <a id="name"></a>, which keeps links to a renamed heading working. It drops all other inline HTML.
type oldAnchors struct{}

var oldAnchor = regexp.MustCompile(`^<a id="[a-z0-9_-]+">$`)

func (oldAnchors) RegisterFuncs(r renderer.NodeRendererFuncRegisterer) {
	r.Register(ast.KindRawHTML, func(w util.BufWriter, page []byte, n ast.Node, entering bool) (_ ast.WalkStatus, err error) {
		if tag := n.(*ast.RawHTML).Segments.Value(page); entering && oldAnchor.Match(tag) {
			_, err = w.WriteString(string(tag) + "</a>")
		}
		return ast.WalkSkipChildren, err
	})
}
