package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

const run = `{"Action":"output","Package":"p","Test":"TestA","Output":"=== RUN   TestA\n"}
{"Action":"output","Package":"p","Test":"TestA","Output":"--- PASS: TestA (0.00s)\n"}
{"Action":"pass","Package":"p","Test":"TestA"}
{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:7: needs /dev/kvm: permission denied\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"--- SKIP: TestB (0.00s)\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
{"Action":"output","Package":"p","Output":"ok  \tp\t0.1s\n"}
{"Action":"pass","Package":"p"}
`

func summarize(t *testing.T, input string, ps ...probe) (string, bool) {
	t.Helper()
	var out strings.Builder
	r := &report{out: &out, lines: make(map[key][]string)}
	if err := r.read(strings.NewReader(input)); err != nil {
		t.Fatal(err)
	}
	good := r.finish(ps)
	return out.String(), good
}

func TestSkips(t *testing.T) {
	kvm := func(found error) probe { return probe{"kvm-own-guests", []string{"/dev/kvm"}, found} }
	for name, tc := range map[string]struct {
		probe probe
		good  bool
	}{
		"what the machine lacks":   {kvm(errors.New("there is no /dev/kvm")), true},
		"what the machine has":     {kvm(nil), false},
		"something of no interest": {probe{"root", []string{"root"}, nil}, true},
	} {
		out, good := summarize(t, run, tc.probe)
		if good != tc.good || !strings.Contains(out, "1 passed, 0 failed, 1 skipped") ||
			!strings.Contains(out, "skipped: p TestB: needs /dev/kvm: permission denied") {
			t.Errorf("%s: good is %v:\n%s", name, good, out)
		}
	}
}

func TestSlowTestsAreNamed(t *testing.T) {
	out, good := summarize(t, `{"Action":"pass","Package":"p","Test":"TestLong","Elapsed":61.2}`+"\n"+run)
	if !good || !strings.HasPrefix(out, "slow: p TestLong: 61 s\n") || strings.Count(out, "slow") != 1 {
		t.Errorf("good is %v:\n%s", good, out)
	}
}

func TestReason(t *testing.T) {
	lines := []string{"=== RUN   T\n", "    a_test.go:7: before\n", "    a_test.go:9: needs /dev/kvm and more:\n", "        it is not there\n", "--- SKIP: T (0.00s)\n"}
	if got, want := reason(lines), "needs /dev/kvm and more: it is not there"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	lines = append(lines, "    logger.go:146: INFO: the cluster ends\n")
	if got, want := reason(lines), "needs /dev/kvm and more: it is not there"; got != want {
		t.Errorf("with something logged after it: %q, want %q", got, want)
	}
	if got := reason(lines[:1]); got != "no reason given" {
		t.Errorf("%q for a test that logs nothing", got)
	}
}

func TestElsewhere(t *testing.T) {
	r := &report{out: io.Discard, lines: make(map[key][]string)}
	for _, test := range []string{"TestC/one", "TestC/two", "TestB"} {
		r.skips = append(r.skips, skip{key{"p", test}, "needs /dev/kvm: no such file"})
	}
	r.skips = append(r.skips, skip{key{"p", "TestD"}, "needs root: namespaces"})
	here := probe{kvmProbe, []string{"/dev/kvm"}, nil}
	lacking := probe{kvmProbe, []string{"/dev/kvm"}, errors.New("there is no /dev/kvm")}
	if got := r.elsewhere([]probe{lacking}); !slices.Equal(got, []string{"p TestB", "p TestC"}) {
		t.Errorf("without a KVM: %q", got)
	}
	if got := r.elsewhere([]probe{here}); got != nil {
		t.Errorf("with a KVM: %q", got)
	}
}

func TestMissingKernelFeaturesGoToTheLab(t *testing.T) {
	r := &report{skips: []skip{
		{key{"p", "TestVLAN"}, "needs a kernel whose bridges tell VLANs apart"},
		{key{"p", "TestPoison"}, "needs an emulated host: it destroys a page"},
		{key{"p", "TestTool"}, "needs iasl"},
	}}
	if got := r.elsewhere(nil); !slices.Equal(got, []string{"p TestPoison", "p TestVLAN"}) {
		t.Errorf("%q", got)
	}
}

func TestVerdictsAreRecorded(t *testing.T) {
	r := &report{out: io.Discard, lines: make(map[key][]string)}
	if err := r.read(strings.NewReader(run)); err != nil || !slices.Equal(r.verdicts, []string{"pass p TestA", "skip p TestB"}) {
		t.Errorf("%q, %v", r.verdicts, err)
	}
}

func TestFailures(t *testing.T) {
	for name, input := range map[string]string{
		"a test":  `{"Action":"output","Package":"p","Test":"T","Output":"boom\n"}` + "\n" + `{"Action":"fail","Package":"p","Test":"T"}`,
		"a panic": `{"Action":"output","Package":"p","Test":"T","Output":"boom\n"}` + "\n" + `{"Action":"fail","Package":"p"}`,
	} {
		if out, good := summarize(t, input); good || !strings.Contains(out, "boom") {
			t.Errorf("%s: good is %v:\n%s", name, good, out)
		}
	}
	if out, good := summarize(t, ""); good {
		t.Errorf("an empty run passes:\n%s", out)
	}
}

func TestInterruptedTestsShowTheirOutput(t *testing.T) {
	out, good := summarize(t, `{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:7: got 3\n"}`)
	if good || !strings.Contains(out, "a_test.go:7: got 3") {
		t.Errorf("good is %v:\n%s", good, out)
	}
}
