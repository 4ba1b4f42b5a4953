package raftstate

import "testing"

// A user's guest is never taken for a trial, whatever it is called, because trials are removed.
func TestIsTrial(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(*Assignment)
		is     bool
	}{
		{"a trial", func(*Assignment) {}, true},
		{"another name", func(a *Assignment) { a.Guest = "qualify-42" }, false},
		{"a longer name", func(a *Assignment) { a.Guest += "0" }, false},
		{"another kernel", func(a *Assignment) { a.Spec.Kernel = "/boot/vmlinuz" }, false},
		{"no test guest", func(a *Assignment) { a.Spec.Test = false }, false},
	} {
		a := Assignment{Guest: "qualify-0123456789ab", Spec: Spec{Kernel: TrialKernel, Test: true}}
		c.change(&a)
		if a.IsTrial() != c.is {
			t.Errorf("%s: %v", c.what, !c.is)
		}
	}
}
