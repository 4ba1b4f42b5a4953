package selftest

import (
	"encoding/binary"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
)

// The guest's numbers are those that the driver knows.
func TestReportIsTheGuests(t *testing.T) {
	header, err := os.ReadFile("guest/report.h")
	if err != nil {
		t.Fatal(err)
	}
	for prefix, want := range map[string][]int{
		"CHECK": {countCounters, countLocks, countInterrupts, countOneShot, countDeadline, countPeriodic, countTime, countRegisters, countSSE,
			countAVX, countAVX512, countTables, countMemory, counts},
		"FAIL": {failNone, failException, failLock, failLockedData, failLost, failDoubled, failTimerLost, failTimerEarly, failTime, failRegister,
			failSystem, failVector, failStaleTables, failWritesLost, failMemory, failures},
	} {
		names := regexp.MustCompile(`(?m)^\t`+prefix+`(_|S|URES)\w*`).FindAllString(string(header), -1)
		if len(names) != len(want) || !slices.IsSorted(want) || want[len(want)-1] != len(want)-1 {
			t.Errorf("the guest has %d numbers %q, the driver %d", len(names), names, len(want))
		}
	}
}

// A failure that the guest is about to write is none yet, and none is passed over.
func TestFailureIsReportedInFull(t *testing.T) {
	ram := make([]byte, reportAt+2*memory.PageSize)
	number := func(at int, v uint64) { binary.LittleEndian.PutUint64(ram[reportAt+at:], v) }
	for i, v := range []uint64{reportMagic, reportVersion, 1, memory.PageSize} {
		number(8*i, v)
	}
	for _, c := range []struct {
		what  string
		at    int
		value uint64
		want  bool
	}{
		{"nothing", 0, reportMagic, false}, {"the guest counts two", 64, 2, false}, {"writes what it has found", 72 + 16, 7, false},
		{"and the kind of the second", 72 + 40, failLock, true}, {"and of the first", 72, failTime, true},
	} {
		number(c.at, c.value)
		var r report
		if err := r.read((&shadow{ram: ram}).read); err != nil {
			t.Fatal(err)
		}
		if got := r.hasFailure(); got != c.want {
			t.Errorf("%s: %t", c.what, got)
		}
	}
}

// Whatever the guest reports becomes a sentence, under a check that there is.
func TestFailureMessages(t *testing.T) {
	ram := make([]byte, reportAt+3*memory.PageSize)
	number := func(at int, v uint64) { binary.LittleEndian.PutUint64(ram[reportAt+at:], v) }
	for i, v := range []uint64{reportMagic, reportVersion, 2, memory.PageSize, hasAVX, 0x400000, 64, 7, failures - 1} {
		number(8*i, v)
	}
	for i := range failures - 1 {
		for j, v := range []uint64{uint64(i + 1), 1, countDeadline, 0x1234, 3} {
			number(72+40*i+8*j, v)
		}
	}
	number(memory.PageSize, 10)
	number(2*memory.PageSize, 5)
	var r report
	if err := r.read((&shadow{ram: ram}).read); err != nil {
		t.Fatal(err)
	}
	if !r.ready || r.cpus != 2 || r.fewestRounds() != 5 || r.fixedAt != 0x400000 || r.failures != failures-1 {
		t.Errorf("read %+v", r)
	}
	seenTexts := make(map[string]bool)
	for _, f := range r.failure[:r.failures] {
		name, text := f.describe()
		if !slices.ContainsFunc(checks, func(c check) bool { return c.name == name }) {
			t.Errorf("kind %d belongs to %q, which is no check", f.kind, name)
		}
		if strings.Contains(text, "kind") || strings.Contains(text, "%!") || seenTexts[text] {
			t.Errorf("kind %d: %q", f.kind, text)
		}
		seenTexts[text] = true
	}
	if err := r.read((&shadow{ram: ram[:reportAt+memory.PageSize]}).read); err == nil {
		t.Error("a report beyond the end of memory is read")
	}
	number(8, reportVersion+1)
	if err := r.read((&shadow{ram: ram}).read); err == nil {
		t.Error("a report of another version is read")
	}
}
