package faultinject

import (
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A fault that could not happen is rejected, with a message that names the problem.
func TestWhatCanFail(t *testing.T) {
	pair := raftstate.Assignment{Guest: "g", Mode: raftstate.Protected, Spec: raftstate.Spec{Hosts: []string{"a", "b"}, MemoryBytes: 2 * ipc.PageBytes, Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}}
	solo, single := pair, pair
	solo.Mode = raftstate.Solo
	single.Mode, single.Spec.Hosts = raftstate.Solo, []string{"a"}
	memory := func(page int, state string) *ipc.Damage { return &ipc.Damage{Page: page, State: state} }
	killed := &ipc.ProcessFault{Kind: ipc.ProcessKilled}
	for name, c := range map[string]struct {
		guest raftstate.Assignment
		fault Fault
		want  string // what is wrong; "": nothing
	}{
		"any page":                   {solo, Fault{Memory: memory(ipc.AnyPage, "")}, ""},
		"the last page":              {solo, Fault{Memory: memory(1, ipc.PageDirty)}, ""},
		"a page too many":            {solo, Fault{Memory: memory(2, "")}, "page 2: the guest has pages 0 to 1"},
		"a page that is neither":     {solo, Fault{Memory: memory(0, "grey")}, `not "grey"`},
		"a replica's page":           {pair, Fault{Memory: memory(0, ""), Replica: true}, ""},
		"a replica's dirty page":     {pair, Fault{Memory: memory(0, ipc.PageDirty), Replica: true}, "neither clean nor dirty"},
		"no replica":                 {solo, Fault{Memory: memory(0, ipc.PageDirty), Replica: true}, "there is no replica (solo)"},
		"a disk too many":            {pair, Fault{Disk: &ipc.DiskFault{Disk: 1}}, "disk 1 not found: the guest has 1, numbered from 0"},
		"no link":                    {single, Fault{Link: &ipc.LinkFault{}}, "the guest has one host"},
		"a process":                  {solo, Fault{Process: killed}, ""},
		"the process of no replica":  {solo, Fault{Process: killed, Replica: true}, "there is no replica (solo)"},
		"a process in no known way":  {solo, Fault{Process: &ipc.ProcessFault{Kind: "sneezes"}}, "sneezes"},
		"nothing":                    {pair, Fault{}, "no fault was specified"},
		"a link":                     {pair, Fault{Link: &ipc.LinkFault{Link: 3, Kind: ipc.LinkCut, Seconds: 1}}, ""},
		"a link that fails too long": {pair, Fault{Link: &ipc.LinkFault{Kind: ipc.LinkCut, Seconds: 2 * ipc.MaxLinkFault.Seconds()}}, "a link fault lasts up to 1h"},
	} {
		err := c.fault.check(c.guest)
		if (err == nil) != (c.want == "") || err != nil && (!errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
