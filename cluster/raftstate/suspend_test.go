package raftstate

import (
	"slices"
	"testing"
)

func TestEveryCommandWhileSuspended(t *testing.T) {
	suspend, wanted := Command{Kind: Stop, By: a1, Suspend: true}, Command{Kind: Resume}
	savedA, savedB := Command{Kind: Saved, By: a1}, Command{Kind: Saved, By: b1}
	lostA, lostB := Command{Kind: ImageLost, By: ProcessID{Host: "a"}}, Command{Kind: ImageLost, By: ProcessID{Host: "b"}}
	tries := map[string]Command{
		"suspend": {Kind: Suspend}, "saved a": savedA, "saved b": savedB, "saved b2": {Kind: Saved, By: b2}, "lost a": lostA, "lost b": lostB,
		"resume": wanted, "resume on b": {Kind: Resume, Other: ProcessID{Host: "b"}}, "discard": {Kind: Discard}, "delete": {Kind: Delete},
		"go on a": {Kind: Start, By: a2, Resume: true}, "go on b": {Kind: Start, By: b2, Resume: true},
		"boot": {Kind: Start, By: a2, MarkerTerm: 1}, "boot with a loss": {Kind: Start, By: b2, AcceptLoss: "all", Operator: "op"},
		"memory": {Kind: SetHardware, Hardware: Hardware{MemoryBytes: 1 << 30}}, "grow": {Kind: SetHardware, Hardware: Hardware{DiskBytes: []uint64{1 << 30}}},
		"same size": {Kind: SetHardware, Hardware: Hardware{DiskBytes: []uint64{1 << 20}}},
		"cpu":       {Kind: SetCPU, CPU: &CPUSpec{Policy: "host"}}, "drive": {Kind: SetCDROM, CDROM: CDROM{Drive: true}},
		"without b": {Kind: SetHosts, Hosts: []string{"a"}},
	}
	stands := []string{"resume", "discard", "delete", "same size", "memory"}
	stopped := []string{"delete", "boot", "boot with a loss", "memory", "grow", "same size", "cpu", "drive", "without b"}
	running := Command{Kind: SetDesired, Desired: DesiredRunning}
	for name, c := range map[string]struct {
		from, way []Command
		want      []string
	}{
		"running":                 {toProtected, []Command{running}, []string{"suspend", "grow", "same size", "memory"}},
		"being stopped":           {toProtected, nil, []string{"grow", "same size", "memory"}},
		"both write":              {toProtected, []Command{suspend, wanted}, append([]string{"saved a", "saved b", "lost a", "lost b", "resume on b"}, stands...)},
		"alone":                   {toSolo, []Command{suspend}, append([]string{"saved a", "lost a", "without b"}, stands...)},
		"the replica had ended":   {states["replica-gone"], []Command{suspend}, append([]string{"saved a", "lost a", "without b"}, stands...)},
		"both have it":            {toProtected, []Command{suspend, savedA, savedB}, append([]string{"lost a", "lost b", "resume on b", "without b"}, stands...)},
		"it is wanted":            {toProtected, []Command{suspend, savedA, savedB, running}, append([]string{"lost a", "lost b", "resume on b", "without b", "go on a", "go on b"}, stands...)},
		"only b has it":           {toProtected, []Command{suspend, savedB, lostA, wanted}, append([]string{"lost b", "resume on b", "go on b"}, stands...)},
		"no host has it any more": {toProtected, []Command{suspend, savedB, wanted, lostA, lostB}, stopped},
		"discarded":               {toProtected, []Command{suspend, savedA, wanted, {Kind: Discard}}, stopped},
		"resumed and stopped":     {toProtected, []Command{suspend, savedA, savedB, wanted, {Kind: Start, By: ProcessID{"a", 3}, Resume: true}, {Kind: Stop, By: ProcessID{"a", 3}}}, stopped},
	} {
		var got []string
		for label, try := range tries {
			w := newWorld(t)
			w.must(slices.Concat(c.from, c.way)...)
			if w.try(try).Applied {
				got = append(got, label)
			}
		}
		slices.Sort(got)
		if slices.Sort(c.want); !slices.Equal(got, c.want) {
			t.Errorf("%s:\napplied %q\n   want %q", name, got, c.want)
		}
	}
}

func TestWhoResumes(t *testing.T) {
	for _, c := range []struct {
		s          Suspension
		able, want string
	}{
		{Suspension{Hosts: []string{"b", "a"}}, "ab", "a"},
		{Suspension{Hosts: []string{"b", "a"}}, "b", "b"},
		{Suspension{Hosts: []string{"a"}}, "b", ""},
		{Suspension{Hosts: []string{"b"}, Writing: []ProcessID{a1}}, "ab", "b"},
		{Suspension{Hosts: []string{"a", "b"}, ResumeOn: "b"}, "ab", "b"},
		{Suspension{Hosts: []string{"a", "b"}, ResumeOn: "b"}, "a", "a"},
		{Suspension{Hosts: []string{"a"}, Writing: []ProcessID{b1}, ResumeOn: "b"}, "ab", "b"},
		{Suspension{Hosts: []string{"a"}, ResumeOn: "b"}, "ab", "a"},
	} {
		a := Assignment{Primary: a1, Suspended: c.s}
		if got := a.ResumeHost(func(host string) bool { return slices.Contains([]byte(c.able), host[0]) }); got != c.want {
			t.Errorf("%+v, where %s are able: %q", c.s, c.able, got)
		}
	}
}
