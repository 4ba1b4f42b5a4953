package surface

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const module = "github.com/pollux-ha/pollux/"

// tree is the packages of cmd/pollux and cluster. Their types come from the compiler's export data, which is cached after a build.
type tree struct {
	packages map[string]listed
	files    *token.FileSet
	importer types.Importer
}

type listed struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

func load(dir string) (*tree, error) {
	c := exec.Command("go", "list", "-buildvcs=false", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", "./cmd/pollux", "./cluster/...")
	c.Dir, c.Stderr = dir, os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	t := &tree{packages: map[string]listed{}, files: token.NewFileSet()}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		t.packages[p.ImportPath] = p
		// The cache of go test tracks what this process reads, but not what go list does.
		if strings.HasPrefix(p.ImportPath, module) {
			if _, err := os.ReadDir(p.Dir); err != nil {
				return nil, err
			}
		}
	}
	t.importer = importer.ForCompiler(t.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(t.packages[path].Export) })
	return t, nil
}

// source is a package's syntax with its types.
type source struct {
	types.Info
	files []*ast.File
}

func (t *tree) check(name string) (*source, error) {
	p := t.packages[module+name]
	s := &source{Info: types.Info{Types: map[ast.Expr]types.TypeAndValue{}}}
	for _, file := range p.GoFiles {
		f, err := parser.ParseFile(t.files, filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		s.files = append(s.files, f)
	}
	_, err := (&types.Config{Importer: t.importer}).Check(p.ImportPath, t.files, s.files, &s.Info)
	return s, err
}

// nodes yields every node of every function, with that function.
func (s *source) nodes(yield func(*ast.FuncDecl, ast.Node) bool) {
	for _, file := range s.files {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				for n := range ast.Preorder(f) {
					if !yield(f, n) {
						return
					}
				}
			}
		}
	}
}
