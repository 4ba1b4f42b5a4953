package fenceagent

import (
	"errors"
	"strings"
	"testing"
)

// A host with two power supplies is off only while both devices report that.
func TestTwoPowerSupplies(t *testing.T) {
	m1, d1 := newMachine(t, "on")
	m2, d2 := newMachine(t, "on")
	l := Levels{{d1, d2}}
	power := func(want Power) {
		t.Helper()
		if is, err := l.Status(t.Context()); err != nil || is != want {
			t.Errorf("status %q, %v, want %s", is, err, want)
		}
	}
	power(PowerOn)
	m1.set("power", "off")
	power(PowerOn)
	if err := l.PowerOff(t.Context()); err != nil {
		t.Fatal(err)
	}
	if m1.get("power") != "off" || m2.get("power") != "off" {
		t.Error("one is on")
	}
	power(PowerOff)
	if off, err := l.Cycle(t.Context()); err != nil || !off || m1.get("power") != "on" || m2.get("power") != "on" {
		t.Errorf("off %t, %v; then %s and %s", off, err, m1.get("power"), m2.get("power"))
	}
	m2.set("deaf", "100")
	d2.Timeout = 1 // it is queried once after each command
	if err := (Levels{{d1, d2}}).PowerOff(t.Context()); err == nil {
		t.Error("off, though one device has done nothing")
	}
}

// One of the devices is switched on again while the other is still being switched off: the machine has had power all the time.
func TestOffAtTheSameTime(t *testing.T) {
	m1, d1 := newMachine(t, "on")
	m2, d2 := newMachine(t, "on")
	m2.set("wakes", m1.dir)
	if err := (Levels{{d1, d2}}).PowerOff(t.Context()); !errors.Is(err, ErrNotVerified) {
		t.Errorf("off, though one device is %s: %v", m1.get("power"), err)
	}
}

// Who does not answer may be on. One that is on is enough to know.
func TestPowerOfWhoDoesNotAnswer(t *testing.T) {
	m1, d1 := newMachine(t, "off")
	_, d2 := newMachine(t, "off")
	d2.Secrets = map[string]string{"password": "another"}
	l := Levels{{d1, d2}}
	if is, err := l.Status(t.Context()); err == nil || is == PowerOff {
		t.Errorf("one device is off, the other does not answer: %q, %v", is, err)
	}
	m1.set("power", "on")
	if is, err := l.Status(t.Context()); err != nil || is != PowerOn {
		t.Errorf("one device is on, the other does not answer: %q, %v", is, err)
	}
}

// If the BMC is dead along with its host, the power strip is tried.
func TestTheNextLevelIsTried(t *testing.T) {
	bmc, d1 := newMachine(t, "on")
	strip, d2 := newMachine(t, "on")
	bmc.set("fail", "100")
	l := Levels{{d1}, {d2}}
	if err := l.PowerOff(t.Context()); err != nil || strip.get("power") != "off" {
		t.Errorf("%v, the strip is %s", err, strip.get("power"))
	}
	strip.set("power", "on")
	strip.set("fail", "100")
	if err := l.PowerOff(t.Context()); err == nil || strings.Count(err.Error(), "not now") < 2 {
		t.Errorf("both have failed: %v", err)
	}
}

func TestWhatCutsPower(t *testing.T) {
	for path, want := range map[string]bool{"/usr/sbin/fence_ipmilan": true, "/usr/sbin/fence_apc_snmp": true, "/usr/sbin/fence_ifmib": false, "/usr/sbin/fence_scsi": false, "/usr/sbin/fence_aws_vpc_net": false} {
		if got := (Levels{{{Path: "/usr/sbin/fence_ilo4"}, {Path: path}}}).CutPower(); got != want {
			t.Errorf("%s: %t", path, got)
		}
	}
}
