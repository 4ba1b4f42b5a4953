package web

import (
	"bytes"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/renderer/html"
	source "github.com/yuin/goldmark/v2/text"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/docs"
)

// manualPage converts a page and anchor in docs/ to a console URL. It returns "" if the manual has no such page.
func manualPage(place string) string {
	page, anchor, _ := strings.Cut(place, "#")
	name, is := strings.CutSuffix(page, ".md")
	if _, err := fs.Stat(docs.Pages, page); !is || err != nil {
		return ""
	}
	if anchor != "" {
		anchor = "#" + anchor
	}
	return "/manual/" + name + anchor
}

// chapter is a page of the manual.
type chapter struct {
	Name, Title string
	HTML        template.HTML
	generated   bool        // from declarations in the source
	menu        []menuGroup // of contentsPage only
}

// manual returns all chapters. They are rendered on first use.
var manual = sync.OnceValues(func() (map[string]chapter, error) {
	files, err := fs.Glob(docs.Pages, "*.md")
	if err != nil {
		return nil, err
	}
	all := map[string]chapter{}
	for _, f := range files {
		page, err := docs.Pages.ReadFile(f)
		if err != nil {
			return nil, err
		}
		c, err := chapterOf(page)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f, err)
		}
		c.Name = strings.TrimSuffix(f, ".md")
		c.generated = bytes.Contains(page, []byte("\n<!-- generated"))
		if c.Name == contentsPage {
			c.menu = parseMenu(string(page))
		}
		all[c.Name] = c
	}
	return all, nil
})

func chapterOf(page []byte) (c chapter, err error) {
	root := parser.New(parser.WithExtensions(extension.NewTableParser()), parser.WithAutoHeadingID(), parser.WithIDGenerator(githubAnchors{})).Parse(page)
	if h, is := root.FirstChild().(*ast.Heading); is && h.Level == 1 { // the page shows it as its heading
		c.Title = strings.ReplaceAll(string(h.Source()[0].Bytes(page)), "`", "")
		root.RemoveChild(h)
	}
	var links []*ast.Link
	err = ast.Walk(root, func(n ast.Node, begins bool) (ast.WalkStatus, error) {
		if l, is := n.(*ast.Link); is && begins {
			links = append(links, l)
		}
		return ast.WalkContinue, nil
	})
	for _, l := range links {
		to := l.Destination.Value(page)
		if strings.HasPrefix(to, "#") || strings.HasPrefix(to, "https://") {
			continue
		}
		if to = manualPage(to); to != "" {
			l.Destination = source.NewSingleLineValueFromString(to, source.IdentityDecoder)
			continue
		}
		for in := l.Parent(); l.FirstChild() != nil; { // unwrap links to source files, which are not served
			in.InsertBefore(l, l.FirstChild())
		}
		l.Parent().RemoveChild(l)
	}
	var b bytes.Buffer
	if err == nil {
		err = html.New(html.WithExtensions(extension.NewTableHTMLRenderer()),
			html.WithNodeRenderer(ast.KindRawHTML, html.NodeRendererFunc(renderOldAnchor))).Render(&b, page, root)
	}
	c.HTML = template.HTML(strings.ReplaceAll(b.String(), "<th>", `<th scope="col">`))
	return c, err
}

// manualImage serves an image of the manual. Images have inline styles, which the pages' CSP would forbid.
func manualImage(rw http.ResponseWriter, r *http.Request) {
	file := path.Join(r.PathValue("folder"), r.PathValue("picture"))
	if ext := path.Ext(file); ext != ".svg" && ext != ".png" {
		http.NotFound(rw, r)
		return
	}
	rw.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	http.ServeFileFS(rw, r, docs.Pages, file)
}

func viewManual(v *pageRequest) (*view, error) {
	all, err := manual()
	if err != nil {
		return nil, err
	}
	c, known := all[v.PathValue("page")]
	if !known {
		return nil, &console.Error{Code: codeNoPage}
	}
	return &view{Heading: c.Title, Body: struct {
		chapter
		Menu []menuGroup
	}{c, all[contentsPage].menu}}, nil
}
