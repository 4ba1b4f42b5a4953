package dataplane

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// errNotReplicated fails a read of sectors that a resync had to leave out. The replica's may be out of date.
var errNotReplicated = errors.New("the replica has no current copy of this range")

// diskNumber converts an index of the store to the number that users know.
func (p *process) diskNumber(index int) int {
	if number, own := p.cfg.Spec.DiskNumber(index); own {
		return number
	}
	return ipc.FirmwareDisk
}

// diskDamaged is store.Config.OnDamage. A repair makes the disk suspect.
func (p *process) diskDamaged(index int, damage cbt.Damage, repaired bool) {
	defer p.notifyChange("")
	number := p.diskNumber(index)
	p.log.Warn("damaged disk data", zap.Int("disk", number), zap.Int64("offset", damage.Offset), zap.Bool("repaired", repaired))
	detail := map[string]any{"what": "disk-data", "disk": number, "offset": damage.Offset, "bytes": damage.Bytes}
	if !repaired {
		detail["reason"] = p.describeDamage(index, damage).String()
		p.events.Note(audit.Fault, detail)
		return
	}
	reason := fmt.Sprintf("the block at offset %d of %s was bad", damage.Offset, p.describeDamage(index, damage).DiskName())
	detail["reason"], detail[incident.Key] = reason, incident.MarkDiskRepair
	p.events.Note(audit.Heal, detail)
	p.mu.Lock()
	disks := p.disks
	p.mu.Unlock()
	for _, d := range disks {
		if d.index == number {
			d.mu.Lock()
			d.health = ipc.DiskHealth{Disk: number, Errors: d.health.Errors + 1, Healed: d.health.Healed + 1, Reason: reason}
			d.mu.Unlock()
		}
	}
}

func (p *process) describeDamage(index int, d cbt.Damage) ipc.DiskDamage {
	return ipc.DiskDamage{Disk: p.diskNumber(index), Offset: d.Offset, Bytes: d.Bytes, Kind: d.Kind.String()}
}

func (p *process) addDamageStatus(s *ipc.Status) {
	for index, disk := range p.store.Disks() {
		for _, d := range disk.Damage() {
			s.DiskDamage = append(s.DiskDamage, p.describeDamage(index, d))
		}
	}
}
