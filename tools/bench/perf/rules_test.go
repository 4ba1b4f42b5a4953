package perf

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ours are names of functions and types of this module, such as lockstep.(*peer).sendSome or checkpoint.parseMessage.
var ours = regexp.MustCompile(`^(vmm|lockstep|replica|checkpoint|dataplane)\.(?:\(\*(\w+)\)\.?)?(\w*)$`)

// A rule that names a removed function would silently match nothing.
func TestRulesNameWhatIsThere(t *testing.T) {
	for _, r := range slices.Concat(primaryRules, replicaRules) {
		for _, names := range r.in {
			for name := range strings.SplitSeq(names, "&") {
				m := ours.FindStringSubmatch(name)
				if m == nil {
					continue // Go's, the kernel's, or a package
				}
				function := `(?m)^func ` + m[3]
				if m[2] != "" {
					function = `(?m)^func \(\w+ \*` + m[2] + `\) ` + m[3]
				}
				if !declared(t, m[1], regexp.MustCompile(function)) {
					t.Errorf("rule %q: there is no %s", r.cause, name)
				}
			}
		}
	}
}

func declared(t *testing.T, dir string, function *regexp.Regexp) bool {
	files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatal(dir, err)
	}
	return slices.ContainsFunc(files, func(f string) bool {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		return !strings.HasSuffix(f, "_test.go") && function.Match(b)
	})
}

func TestBudget(t *testing.T) {
	p := &Profile{interval: 250, lost: 0.5, stacks: map[stack]int{
		{component: Primary, guest: true}: 4,
		{component: Primary, inKernel: true, functions: "lockstep.(*peer).sendSome;entry_SYSCALL_64;ksys_write"}: 2,
		{component: Primary, functions: "lockstep.(*peer).sendSome;s2.Encode"}:                                   2,
		{component: Replica, functions: "nobody.knows"}:                                                          1,
		{component: Client, functions: "whatever"}:                                                               3,
	}}
	b := p.Budget(0.01)
	for cause, want := range map[Cause]Cost{
		{Primary, guestCode}:      {All: 20},
		{Primary, "sending: TCP"}: {All: 10, Kernel: 10},
		{Primary, "compression"}:  {All: 10},
		{Replica, noRule}:         {All: 5},
		{Component: Client}:       {All: 15},
	} {
		if b[cause] != want {
			t.Errorf("%v: %v, not %v", cause, b[cause], want)
		}
	}
	if all := b.Of(Primary); all != (Cost{All: 40, Kernel: 10}) {
		t.Errorf("the primary: %v", all)
	}
}

func TestOneProcessPlaysBothSides(t *testing.T) {
	p := &Profile{interval: 1, stacks: map[stack]int{
		{component: Primary, functions: "sends;s2.Encode"}:  2,
		{component: Primary, functions: "serves;s2.Decode"}: 3,
	}}
	p.Assign(Replica, "serves")
	if b := p.Budget(1); len(b) != 2 || b[Cause{Primary, "compression"}].All != 2 || b[Cause{Replica, "compression"}].All != 3 {
		t.Error(b)
	}
}
