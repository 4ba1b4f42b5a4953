// Package layout checks the package structure in ARCHITECTURE.md: which package may import which.
package layout

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pollux-ha/pollux/"

type pkg struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Deps       []string
	CgoFiles   []string
	Standard   bool
}

// list runs go list on the product's packages, and all that they depend on.
func list(t *testing.T) map[string]pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,Imports,Deps,CgoFiles,Standard", module+"...")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=1") // so that cgo files count where there are any
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	pkgs := make(map[string]pkg)
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs[p.ImportPath] = p
	}
}

func in(path, subtree string) bool {
	return path == module+subtree || strings.HasPrefix(path, module+subtree+"/")
}

// A folder may depend only on folders of a lower rank, directly or indirectly, and on none that is forbidden to it.
func TestFoldersDependOneWay(t *testing.T) {
	ranks := [][]string{
		{"internal", "display", "docs"}, // import nothing else of the module
		{"storage"},
		{"fencing", "audit"},
		{"vmm"},
		{"cluster"},
		{"checkpoint"},
		{"lockstep", "server/notify"},
		{"replica", "tools/sandbox"},
		{"dataplane", "console", "server/overview", "tools/appliance", "tools/nbdexport", "tools/setup", "tools/v2v"},
		{"server/api", "server/supportbundle", "tools/filerestore", "tools/lincheck", "tools/testbed"},
		{"tools/emulated"},
		{"tools/demo"},
		{"tools/bench"},
		{"server/web", "tools/qualify"},
		{"member"},
		{"cmd"},
		{"tests"},
	}
	data := []string{"vmm", "checkpoint", "lockstep", "replica", "dataplane"}
	forbidden := map[string][]string{
		"vmm":               {"fencing", "audit"},
		"checkpoint":        {"fencing", "audit"},
		"cluster":           data,
		"cluster/raftstate": {"fencing", "audit"},
		"server":            append([]string{"tools"}, data...),
		"member":            append([]string{"tools"}, data...),
		"tools":             {"server", "member", "dataplane"},
		"tools/qualify":     {"tools/v2v", "tools/sandbox"},
		"tools/bench":       {"tools/v2v", "tools/sandbox"},
		"tools/demo":        {"tools/v2v", "tools/sandbox"},
		"tools/v2v":         {"lockstep", "replica"},
		// External clients import it, and must not pull in the daemon with it.
		"console": append([]string{"server", "cluster/consensus", "cluster/config", "cluster/daemon", "fencing"}, data...),
	}
	pkgs := list(t)
	paths := slices.Sorted(maps.Keys(pkgs))
	named := slices.Concat(ranks...)
	for folder, others := range forbidden {
		named = append(append(named, folder), others...)
	}
	for _, folder := range named {
		if !slices.ContainsFunc(paths, func(path string) bool { return in(path, folder) }) {
			t.Errorf("there is no package in %s", folder)
		}
	}
	rankOf := func(path string) (string, int) {
		for rank, folders := range ranks {
			for _, folder := range folders {
				if in(path, folder) {
					return folder, rank
				}
			}
		}
		t.Fatalf("%s has no rank", path)
		return "", 0
	}
	for _, path := range paths {
		if !strings.HasPrefix(path, module) {
			continue
		}
		own, rank := rankOf(path)
		for _, dep := range pkgs[path].Deps {
			if !strings.HasPrefix(dep, module) {
				continue
			}
			if other, its := rankOf(dep); other != own && its >= rank {
				t.Errorf("%s depends on %s: %s does not rank below %s", path, dep, other, own)
			}
			if dep == module+"vmm/cpu" {
				continue // arithmetic on CPUID as data: the cluster refuses a host that can't run a guest
			}
			for folder, others := range forbidden {
				for _, other := range others {
					if in(path, folder) && in(dep, other) {
						t.Errorf("%s depends on %s: %s must not know of %s", path, dep, folder, other)
					}
				}
			}
		}
	}
}

func TestTopLevelStaysSmall(t *testing.T) {
	entries, err := os.ReadDir("../..")
	if err != nil {
		t.Fatal(err)
	}
	folders := slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		return !e.IsDir() || strings.HasPrefix(e.Name(), ".") || e.Name() == "bin" || e.Name() == "dist" // build output
	})
	if len(folders) > 20 {
		t.Errorf("%d top-level folders, want at most 20: %v", len(folders), folders)
	}
}

// Tests know of the product, and the product of no test.
func TestTheProductNeedsNoTest(t *testing.T) {
	for path, p := range list(t) {
		if !strings.HasPrefix(path, module) || in(path, "tests") {
			continue
		}
		for _, dep := range p.Imports {
			if in(dep, "tests") {
				t.Errorf("%s imports %s", path, dep)
			}
		}
	}
}

func TestTheBinaryHasNoSimulatedKVM(t *testing.T) {
	if deps := list(t)[module+"cmd/pollux"].Deps; !slices.Contains(deps, module+"vmm/kvm") || slices.Contains(deps, module+"vmm/kvm/simkvm") {
		t.Error("without -tags simkvm, cmd/pollux must depend on vmm/kvm and not on vmm/kvm/simkvm")
	}
}

// The decisions are pure: no I/O, no clock, no goroutines, no chance.
func TestCoresArePure(t *testing.T) {
	cores := []string{"tools/appliance/installplan", "cluster/raftstate", "cluster/raftstate/docstore", "cluster/health", "cluster/maintenance", "cluster/placement/replicamove", "cluster/operations/conflicts", "cluster/placement", "cluster/metrics/timeseries", "cluster/health/diagnosis", "cluster/host/supervisor/reconcile", "cluster/health/diagnosis", "fencing/degradation", "lockstep/primaryfsm", "lockstep/epochs", "lockstep/netcompare", "lockstep/multipath", "lockstep/outbox", "lockstep/pace", "replica/replicafsm", "vmm/cpu", "vmm/cpu/profile"}
	impure := []string{"os", "net", "sync", "sync/atomic", "context", "math/rand", "math/rand/v2", "crypto/rand", "io/fs", "os/exec", "syscall"}
	pkgs := list(t)
	for _, core := range cores {
		p, ok := pkgs[module+core]
		if !ok {
			t.Errorf("%s is not there", core)
		}
		for _, imp := range p.Imports {
			if slices.Contains(impure, imp) {
				t.Errorf("%s imports %s", core, imp)
			}
		}
		for _, name := range p.GoFiles {
			if used := clocks(t, filepath.Join(p.Dir, name)); len(used) > 0 {
				t.Errorf("%s/%s uses %s", core, name, strings.Join(used, ", "))
			}
		}
	}
}

// clocks names what a file uses of the package time, other than spans of it.
func clocks(t *testing.T, path string) (used []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	spans := []string{"Duration", "Nanosecond", "Microsecond", "Millisecond", "Second", "Minute", "Hour"}
	ast.Inspect(file, func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); ok && x.Name == "time" && !slices.Contains(spans, s.Sel.Name) {
				used = append(used, "time."+s.Sel.Name)
			}
		}
		return true
	})
	return used
}

// The product is one static binary: nothing that it links is built with cgo.
func TestNoCgo(t *testing.T) {
	for path, p := range list(t) {
		if len(p.CgoFiles) > 0 && !p.Standard {
			t.Errorf("%s uses cgo", path)
		}
	}
}
