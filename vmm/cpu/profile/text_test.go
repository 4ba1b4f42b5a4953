package profile

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

const small = `pollux-profile 1
# a small one
# of two lines
brand AMD EPYC 7402P 24-Core Processor
microcode 0x830107c
bugs sysret_ss_attrs spectre_v1
tsc 2794750
register 0000010a 2b
cpuid 00000000 - 00000010 68747541 444d4163 69746e65
cpuid 00000007 0 00000000 219c91a9 00400004 00000000
kernel 6.1.0-28-amd64
parameter kvm.ignore_msrs N
capability 60 1
supported 00000000 - 00000010 68747541 444d4163 69746e65
feature 0000010a 400e06b
msr 00000010 lgt 0
msr 00000122 l--
msr 00000da0 -gt 1
`

func write(t testing.TB, p *Profile) string {
	t.Helper()
	var b bytes.Buffer
	if err := Write(&b, p); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestTextIsReadAndWritten(t *testing.T) {
	p, err := Parse(strings.NewReader(small))
	if err != nil {
		t.Fatal(err)
	}
	if got := write(t, p); got != small {
		t.Errorf("written as\n%s", got)
	}
	if m := p.KVM.MSR(0xda0); !m.Readable || !m.Writable || m.Listed || m.Value != 1 {
		t.Errorf("XSS: %+v", m)
	}
	if m := p.KVM.MSR(0x48); m != (MSR{Index: 0x48}) {
		t.Errorf("a register that was not requested: %+v", m)
	}
	// What mail clients make of it.
	mailed := "\ufeff\r\n" + strings.ReplaceAll(small, "\n", "  \r\n\r\n")
	if again, err := Parse(strings.NewReader(mailed)); err != nil || !reflect.DeepEqual(p, again) {
		t.Errorf("mailed: %v\n%+v", err, again)
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	for _, tc := range []struct{ name, old, new, want string }{
		{"another file", "pollux-profile 1", "#!/bin/sh", `line 1: "#!/bin/sh" where "pollux-profile 1" is expected`},
		{"a later version", "pollux-profile 1", "pollux-profile 2", "line 1:"},
		{"an unknown keyword", "tsc 2794750", "serial 1234", `line 7: "serial" is not a profile keyword`},
		{"no number", "2794750", "fast", `line 7: "fast" is not a number`},
		{"a leaf that was cut off", " 69746e65\ncpuid", "\ncpuid", "line 9: it ends too early"},
		{"a leaf with more", " 69746e65\ncpuid", " 69746e65 1\ncpuid", `line 9: "1" is too much`},
		{"a leaf twice", "cpuid 00000007 0", "cpuid 00000000 -", "line 10: it is a duplicate"},
		{"a register twice", "msr 00000122 l--", "msr 00000010 l--", "line 17: it is a duplicate"},
		{"the kernel twice", "parameter kvm.ignore_msrs N", "kernel 6", "line 12: it is a duplicate"},
		{"a register's letters", "l--", "gl-", `line 17: "gl-" is not made of`},
		{"another alphabet", "small one", "kleines Stück", "line 2: it is longer than 1024 bytes, or has other characters"},
		{"a long line", "small one", strings.Repeat("x", 2000), "line 2: it is longer"},
		{"nothing after a keyword", "bugs sysret_ss_attrs spectre_v1", "bugs", `line 6: "bugs" has no value`},
		{"KVM without a kernel", "kernel 6.1.0-28-amd64\n", "", "but no kernel"},
		{"too long", "# of", strings.Repeat("# of\n", MaxBytes/5), "more than 262144 bytes"},
		{"too many lines", "# of", strings.Repeat("# of\n", 3000) + "# of", "line 2050: more than 2048 lines of the kind"},
	} {
		text := strings.Replace(small, tc.old, tc.new, 1)
		if text == small {
			t.Fatalf("%s: nothing was changed", tc.name)
		}
		if _, err := Parse(strings.NewReader(text)); !errors.Is(err, ErrText) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
	for _, text := range []string{"", "\n", "pollux-profile 1\n", "pollux-profile 1\n# cut off"} {
		if _, err := Parse(strings.NewReader(text)); !errors.Is(err, ErrText) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// What is written can be read back, whatever a host's files contain.
func TestStrangeTextDoesNoHarm(t *testing.T) {
	p := &Profile{Notes: []string{"", "two\nlines"}, Processor: Processor{
		Brand: " Intel\x00(R)\n cpuid ", Microcode: strings.Repeat("0", 5000), CPUID: []cpu.Leaf{{EAX: 1}},
	}, KVM: KVM{Kernel: "6.1\nmsr 10 lgt 0", Parameters: []Parameter{{"kvm.x", "ä b"}}}}
	read, err := Parse(strings.NewReader(write(t, p)))
	if err != nil || read.Brand != "Intel (R) cpuid" || read.KVM.Kernel != "6.1 msr 10 lgt 0" || len(read.KVM.MSRs) != 0 {
		t.Errorf("%v: %+v", err, read)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(small)
	f.Fuzz(func(t *testing.T, s string) {
		p, err := Parse(strings.NewReader(s))
		if err != nil {
			if !errors.Is(err, ErrText) {
				t.Fatal(err)
			}
			return
		}
		text := write(t, p)
		again, err := Parse(strings.NewReader(text))
		if err != nil || !reflect.DeepEqual(p, again) {
			t.Fatalf("%v\n%q\n%+v\n%+v", err, text, p, again)
		}
		_, _ = p.Host("fuzzed")
	})
}

// A fake CPU: CPUID is queried for every index that exists and for nothing else, and the result does not identify the
// machine.
func TestCPUIDIsWholeAndAnonymous(t *testing.T) {
	answers := map[[2]uint32][4]uint32{
		{0, 0}: {0xd, 1, 2, 3}, {1, 0}: {0x50654, 0x2a10_0800, 0, 0}, {3, 0}: {0, 0, 0x1234, 0x5678},
		{4, 0}: {0x121, 1, 1, 1}, {4, 1}: {0x143, 1, 1, 1},
		{7, 0}: {1, 9, 9, 9}, {7, 1}: {8, 0, 0, 0}, {7, 2}: {0xbad, 0, 0, 0},
		{0xb, 0}: {0, 1, 0x100, 42}, {0xb, 1}: {4, 8, 0x201, 42}, {0xb, 2}: {0, 0, 2, 42},
		{0xd, 0}: {7, 0, 0, 0}, {0xd, 9}: {8, 0xa80, 0, 0},
		{0x4000_0000, 0}: {0xbad, 0xbad, 0, 0},
		{0x8000_0000, 0}: {0x8000_001e, 0, 0, 0},
		{0x8000_001e, 0}: {42, 0x142, 0x003, 0},
		{0x8000_001f, 0}: {0xbad, 0, 0, 0},
	}
	ask := func(function, index uint32) (a, b, c, d uint32) {
		r := answers[[2]uint32{function, index}]
		return r[0], r[1], r[2], r[3]
	}
	p := &Profile{Processor: Processor{CPUID: CPUID(ask)}}
	const want = `pollux-profile 1
cpuid 00000000 - 0000000d 00000001 00000002 00000003
cpuid 00000001 - 00050654 00100800 00000000 00000000
cpuid 00000004 0 00000121 00000001 00000001 00000001
cpuid 00000004 1 00000143 00000001 00000001 00000001
cpuid 00000007 0 00000001 00000009 00000009 00000009
cpuid 00000007 1 00000008 00000000 00000000 00000000
cpuid 0000000b 0 00000000 00000001 00000100 00000000
cpuid 0000000b 1 00000004 00000008 00000201 00000000
cpuid 0000000b 2 00000000 00000000 00000002 00000000
cpuid 0000000d 0 00000007 00000000 00000000 00000000
cpuid 0000000d 9 00000008 00000a80 00000000 00000000
cpuid 80000000 - 8000001e 00000000 00000000 00000000
cpuid 8000001e - 00000000 00000100 00000000 00000000
`
	if got := write(t, p); got != want {
		t.Errorf("got\n%s", got)
	}
}
