package alarmrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// damagedDisks raises one alarm for each disk of a copy, and names its first damaged range.
func damagedDisks(guest, host string, damage []ipc.DiskDamage) (all []alarms.Alarm) {
	for i, d := range damage {
		if i == 0 || damage[i-1].Disk != d.Disk {
			all = append(all, raise(alarms.Alarm{Code: alarms.DiskDamaged, Guest: guest, Host: host, Subject: d.DiskName()},
				fmt.Sprintf("guest %s has damaged data on %s: %v", guest, host, d),
				fmt.Sprintf("check the storage, and restore the affected data; `pollux guest status %s` lists the ranges", textfmt.Shell(guest))))
		}
	}
	return all
}
