package discovery

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
)

// MachineFingerprint identifies the place of this member's state. It is stable across restarts, upgrades and file
// system repairs, but changes if the state is copied or attached to another machine. It consists of the PKI directory's
// birth time, which cannot be copied, and the DMI product UUID, which platforms change for clones. An unknown part is
// "-".
func MachineFingerprint(cfg *config.Config) string {
	born, machine := "-", "-"
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, cfg.PKIDir(), 0, unix.STATX_BTIME, &st); err == nil && st.Mask&unix.STATX_BTIME != 0 {
		born = fmt.Sprintf("%d.%09d", st.Btime.Sec, st.Btime.Nsec)
	}
	if b, err := os.ReadFile(filepath.Join(cfg.SysDir, "class", "dmi", "id", "product_uuid")); err == nil {
		if f := strings.Fields(string(b)); len(f) == 1 {
			machine = strings.ToLower(f[0])
		}
	}
	return born + " " + machine
}
