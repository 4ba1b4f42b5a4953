package hostrules

import (
	"testing"
	"time"
)

func TestClock(t *testing.T) {
	now := time.Date(2026, 3, 4, 9, 30, 0, 0, time.UTC)
	good := Clock{
		Source: "tsc", Sources: []string{"tsc", "hpet", "acpi_pm"}, Constant: true, CounterKHz: 2_095_078, Scales: true,
		Now: now, Hardware: now.Add(-time.Second), NotBefore: now.AddDate(0, -3, 0), NotBeforeReason: "this host's certificate was issued later",
		Synchronized: true, CorrectionPPM: -7.3, MaxError: 3 * time.Millisecond,
	}
	with := func(change func(*Clock)) Clock {
		c := good
		change(&c)
		return c
	}
	for _, c := range []struct {
		name string
		c    Clock
		want []answer
	}{
		{"a server with chrony", good, nil},
		{"an unstable counter", with(func(c *Clock) { c.Source, c.Sources = "hpet", []string{"hpet", "acpi_pm"} }), []answer{{"warning clock.source", "considers the TSC unstable"}}},
		{"clocksource=hpet", with(func(c *Clock) { c.Source = "hpet" }), []answer{{"warning clock.source", "Remove clocksource="}}},
		{"a virtual machine", with(func(c *Clock) {
			c.Source, c.Sources, c.Hypervisor, c.Constant = "kvm-clock", []string{"kvm-clock", "tsc"}, "KVM", false
		}),
			[]answer{{"skipped clock.counter", "underlying host"}}},
		{"an old CPU", with(func(c *Clock) { c.Constant = false }), []answer{{"warning clock.counter", "power states"}}},
		{"not synchronized", with(func(c *Clock) { c.Synchronized = false }), []answer{{"failed clock.synchronized", "chrony"}}},
		{"far from its servers", with(func(c *Clock) { c.MaxError = 4 * time.Second }), []answer{{"warning clock.synchronized", "4s"}}},
		{"a wrong rate", with(func(c *Clock) { c.CorrectionPPM = 212 }), []answer{{"warning clock.rate", "212.0 ppm slow"}}},
		{"a rate that can't be corrected", with(func(c *Clock) { c.CorrectionPPM = -500 }), []answer{{"failed clock.rate", "still drifts"}}},
		{"an empty battery", with(func(c *Clock) { c.Now, c.Hardware = now.AddDate(-6, 0, 0), time.Time{}; c.Synchronized = false }),
			[]answer{{"failed clock.time", "certificate was issued later"}, {"failed clock.synchronized", ""}}},
		{"an hour and some off", with(func(c *Clock) { c.Hardware, c.Synchronized = now.Add(-72*time.Minute), false }),
			[]answer{{"failed clock.time", "2026-03-04 08:18:00"}, {"failed clock.synchronized", ""}}},
		{"a hardware clock that is off", with(func(c *Clock) { c.Hardware = now.Add(-72 * time.Minute) }), []answer{{"warning clock.time", "hwclock --systohc"}}},
		{"a hardware clock in local time", with(func(c *Clock) { c.Hardware = now.Add(5*time.Hour + 30*time.Minute) }), nil},
	} {
		expect(t, c.name, c.c.Checks(), c.want...)
	}
}
