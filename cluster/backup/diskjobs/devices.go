package diskjobs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// DeviceWarnings explains how to get back the firmware and devices of the restore point. Its operating system may lack
// a boot loader or drivers for the current ones.
func (f Found) DeviceWarnings(now raftstate.Spec) []string {
	if f.Description == nil {
		return nil
	}
	then := f.Description.Spec
	var flags []string
	if then.Firmware != now.Firmware && then.Firmware != "" && now.Firmware != "" {
		flags = append(flags, "--firmware "+textfmt.Shell(then.Firmware))
	}
	sources, _ := f.match(now)
	for _, n := range slices.Sorted(maps.Keys(sources)) {
		if now.Firmware != "" && sources[n].number == then.BootsFrom() && n != now.BootsFrom() {
			flags = append(flags, fmt.Sprint("--boot-disk ", n))
		}
	}
	for _, n := range slices.Sorted(maps.Keys(sources)) {
		if bus := cmp.Or(sources[n].Bus, raftstate.BusVirtio); bus != cmp.Or(now.Disks[n].Bus, raftstate.BusVirtio) {
			flags = append(flags, fmt.Sprintf("--disk-bus %d=%s", n, textfmt.Shell(string(bus))))
		}
	}
	for i := range min(len(then.Nets), len(now.Nets)) {
		if model := then.Nets[i].Model; model.Stored() != now.Nets[i].Model.Stored() {
			flags = append(flags, fmt.Sprintf("--net-model %d=%s", i, textfmt.Shell(string(cmp.Or(model, raftstate.NICVirtio)))))
		}
	}
	if flags == nil {
		return nil
	}
	return []string{"the guest's hardware has changed since then. If it does not boot or has no network, run `pollux guest set` with " + strings.Join(flags, " ")}
}
