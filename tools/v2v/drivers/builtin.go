package drivers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// builtIn are Windows' own drivers for SATA (msahci before Windows 8) and NVMe. It stops loading them at boot when it
// has no such disk.
var builtIn = []string{"storahci", "msahci", "stornvme"}

// EnableBuiltIn returns the change that makes Windows load its own SATA and NVMe drivers at boot.
func (m *Editor) EnableBuiltIn(ctx context.Context, disk *io.SectionReader) (*Change, error) {
	if err := CheckTools(); err != nil {
		return nil, err
	}
	return m.editWindows(ctx, disk, func(ctx context.Context, v *volume, c *Change) error {
		system, err := v.openHive(ctx, systemHive)
		if err != nil {
			return err
		}
		defer system.hide()
		selected, err := system.values(ctx, "Select")
		if err != nil {
			return err
		}
		var e edits
		set := fmt.Sprintf("ControlSet%03d", selected["current"].asNumber())
		if err := c.adaptSettings(ctx, system, set, &e); err != nil {
			return err
		}
		found, err := startBuiltIn(ctx, system, set+`\Services`, &e)
		if err != nil {
			return err
		}
		if found == nil {
			return errors.New("this Windows has no SATA driver; Server 2008 and later have one")
		}
		c.addNote("disk driver", "Windows loads %s at boot", strings.Join(found, " and "))
		return system.save(ctx, &e)
	})
}

func startBuiltIn(ctx context.Context, system *hive, services string, e *edits) (found []string, err error) {
	for _, name := range builtIn {
		key := services + `\` + name
		values, err := system.values(ctx, key)
		if err != nil {
			return nil, err
		}
		if values != nil {
			e.set(key, number("Start", 0))
			e.remove(key + `\StartOverride`)
			found = append(found, name)
		}
	}
	return found, nil
}
