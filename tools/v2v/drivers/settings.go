package drivers

import (
	"context"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// adaptSettings makes an installed guest agent's freezes copy-only, and reads the RTC offset that Windows expects.
func (c *Change) adaptSettings(ctx context.Context, system *hive, controlSet string, e *edits) error {
	key := controlSet + `\Services\` + ipc.VSSService
	provider, err := system.values(ctx, key)
	if err != nil {
		return err
	}
	if provider != nil {
		e.set(key, number(ipc.VSSOption, ipc.VSSCopyOnly))
		c.addNote("guest agent", "its freezes are set to copy-only, so that they leave SQL Server's differential backups intact")
	}
	zone, err := system.values(ctx, controlSet+`\Control\TimeZoneInformation`)
	c.ClockOffset = clockOffset(zone)
	return err
}

func clockOffset(zone map[string]value) *int32 {
	const day = 24 * 60
	if utc := zone["realtimeisuniversal"].data; len(utc) > 0 && utc[0] != 0 { // a DWORD or a QWORD
		return new(int32(0))
	}
	bias := zone["activetimebias"]
	if minutes := int32(bias.asNumber()); bias.kind == regNumber && minutes > -day && minutes < day { // UTC minus local time
		return new(-60 * minutes)
	}
	return nil
}
