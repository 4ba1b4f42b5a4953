// Package layout checks the house plan of ARCHITECTURE.md: which room may know of which.
package layout

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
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

func in(path, room string) bool {
	return path == module+room || strings.HasPrefix(path, module+room+"/")
}

// Dependencies run one way: a room may not know, not even by way of another, of the rooms named here.
func TestRoomsDependOneWay(t *testing.T) {
	// The program, and what is made of the rooms below it. No room that it stands on may know of them.
	top := []string{"cmd", "member", "dataplane", "trial", "qualify", "v2v", "console", "api", "overview", "web", "setup"}
	forbidden := map[string][]string{
		"vmm":          append([]string{"checkpoint", "lockstep", "replica", "cluster", "fencing", "audit"}, top...),
		"checkpoint":   append([]string{"lockstep", "replica", "fencing", "audit"}, top...),
		"lockstep":     append([]string{"replica"}, top...),
		"replica":      top,
		"fencing":      append([]string{"vmm", "checkpoint", "lockstep", "replica", "cluster", "audit"}, top...),
		"cluster":      append([]string{"vmm", "checkpoint", "lockstep", "replica"}, top...),
		"cluster/pact": {"fencing", "audit"},
		"audit":        append([]string{"vmm", "checkpoint", "lockstep", "replica", "cluster"}, top...),
		"overview":     {"vmm", "checkpoint", "lockstep", "replica", "cmd", "member", "dataplane", "trial", "qualify", "v2v", "web", "api", "console"},
		"api":          {"vmm", "checkpoint", "lockstep", "replica", "cmd", "member", "dataplane", "trial", "qualify", "v2v", "web"},
		// Other programs import it, and want no daemon with it.
		"console":   {"vmm", "checkpoint", "lockstep", "replica", "cmd", "member", "dataplane", "trial", "qualify", "v2v", "web", "api", "overview", "cluster/consensus", "cluster/config", "cluster/daemon", "fencing"},
		"web":       {"vmm", "checkpoint", "lockstep", "replica", "cmd", "member", "dataplane", "trial", "qualify", "v2v"},
		"plain":     append([]string{"vmm", "checkpoint", "lockstep", "replica", "cluster", "fencing", "audit"}, top...),
		"dataplane": {"cmd", "member", "console", "api", "trial", "qualify", "v2v"},
		"trial":     {"cmd", "dataplane", "qualify", "v2v"},
		"v2v":       {"cmd", "member", "dataplane", "trial", "qualify", "console", "api", "lockstep", "replica"},
		"export":    top,
		"qualify":   {"cmd", "dataplane", "v2v"},
	}
	for path, p := range list(t) {
		for room, others := range forbidden {
			if !in(path, room) {
				continue
			}
			for _, dep := range p.Deps {
				if dep == module+"vmm/cpu" && room != "cluster/pact" {
					continue // arithmetic on CPUID as data: the cluster refuses a host that can't run a guest
				}
				for _, other := range others {
					if in(dep, other) {
						t.Errorf("%s depends on %s: %s must not know of %s", path, dep, room, other)
					}
				}
			}
		}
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

func TestTheProgramHasNoSimulatedKVM(t *testing.T) {
	if deps := list(t)[module+"cmd/pollux"].Deps; !slices.Contains(deps, module+"vmm/kvm") || slices.Contains(deps, module+"vmm/kvm/sim") {
		t.Error("without -tags simkvm, cmd/pollux must depend on vmm/kvm and not on vmm/kvm/sim")
	}
}

// The decisions are pure: no I/O, no clock, no goroutines, no chance.
func TestCoresArePure(t *testing.T) {
	cores := []string{"appliance/plan", "cluster/pact", "cluster/pact/board", "cluster/judge/health", "cluster/judge/maintenance", "cluster/judge/move", "cluster/judge/overlap", "cluster/judge/placement", "cluster/judge/series", "cluster/judge/diagnosis", "cluster/host/keeper/plan", "cluster/judge/diagnosis", "lockstep/core", "lockstep/epochs", "lockstep/flows", "lockstep/links", "lockstep/outbox", "lockstep/pace", "replica/core", "vmm/cpu", "vmm/cpu/profile"}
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
