package alarms

import (
	"testing"
)

// An alarm keeps its identity when figures in its text change, and each subject gets a separate alarm.
func TestIdentity(t *testing.T) {
	one := New(Alarm{Code: DiskSuspect, Guest: "ehr", Host: "a", Subject: "disk 0", Text: "3 reads have failed"})
	later := New(Alarm{Code: DiskSuspect, Guest: "ehr", Host: "a", Subject: "disk 0", Text: "4 reads have failed", Severity: Critical})
	if one.ID != later.ID || len(one.ID) != 12 {
		t.Errorf("%s became %s", one.ID, later.ID)
	}
	seen := map[string]bool{one.ID: true}
	for _, other := range []Alarm{
		{Code: DiskSlow, Guest: "ehr", Host: "a", Subject: "disk 0"}, {Code: DiskSuspect, Guest: "ehr2", Host: "a", Subject: "disk 0"},
		{Code: DiskSuspect, Guest: "ehr", Host: "b", Subject: "disk 0"}, {Code: DiskSuspect, Guest: "ehr", Host: "a", Subject: "disk 1"},
		{Code: DiskSuspect, Guest: "ehra", Subject: "disk 0"}, {Code: DiskSuspect, Host: "ehra", Subject: "disk 0"},
	} {
		if id := New(other).ID; seen[id] {
			t.Errorf("%+v has the identity of another one", other)
		} else {
			seen[id] = true
		}
	}
	if one.Severity != Warning || later.Severity != Critical || one.Manual != "troubleshooting.md#a-disk-is-suspect" {
		t.Errorf("%+v, %+v", one, later)
	}
}

func TestLine(t *testing.T) {
	a := New(Alarm{Code: ClockDiffers, Text: "the clock is wrong", Remedy: "set it"})
	if a.Line() != "the clock is wrong: set it" || a.WithSeparator("; ").Line() != "the clock is wrong; set it" {
		t.Errorf("%q, %q", a.Line(), a.WithSeparator("; ").Line())
	}
	a.Detail = "rejected: password x"
	a = a.WithLine("fencing failed: " + DetailPlaceholder + " (until it works)")
	if a.Line() != "fencing failed: rejected: password x (until it works)" {
		t.Errorf("%q", a.Line())
	}
	if a.Detail = "(hidden)"; a.Line() != "fencing failed: (hidden) (until it works)" {
		t.Errorf("wrong line for a hidden detail: %q", a.Line())
	}
}

// A later version may report an alarm that this one has no code for. The alarm keeps its identity and still causes a
// notification.
func TestACodeOfALaterVersion(t *testing.T) {
	if a := New(Alarm{Code: "leak-found", Host: "a"}); a.Code != "leak-found" || a.Severity != Warning || a.Manual != New(Alarm{Code: HostOther}).Manual {
		t.Errorf("%+v", a)
	}
}
