package main

import (
	"testing"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestIdentityFlags(t *testing.T) {
	var i raftstate.Identity
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	identityFlags(f, &i)
	err := f.Parse([]string{"--uuid", "5C1D3B0E-52A7-4A8E-9D55-0C1F6F1F7A10", "--smbios", "manufacturer=Siemens, Inc.", "--smbios", "serial=ds=nocloud;s=x"})
	want := raftstate.Identity{UUID: "5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10", Manufacturer: "Siemens, Inc.", Serial: "ds=nocloud;s=x"}
	if err != nil || i != want {
		t.Errorf("%+v, %v", i, err)
	}
	for _, bad := range [][2]string{{"--uuid", "5c1d"}, {"--smbios", "serial"}, {"--smbios", "colour=red"}, {"--smbios", "serial=a\nb"}} {
		if f.Parse(bad[:]) == nil {
			t.Errorf("%v is taken", bad)
		}
	}
}

// A machine that is tried twice is the same one.
func TestTriedMachineHasAnIdentity(t *testing.T) {
	one, again, other := vmOptions{disks: []string{"a.raw"}}, vmOptions{disks: []string{"a.raw,readonly"}}, vmOptions{disks: []string{"b.raw"}}
	if a := one.identityOf(); a.UUID == "" || a != again.identityOf() || a == other.identityOf() {
		t.Errorf("%+v, %+v, %+v", a, again.identityOf(), other.identityOf())
	}
}
