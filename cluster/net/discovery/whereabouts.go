package discovery

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
)

// Whereabouts says where this member's state lies, in words that stay as they are over restarts, upgrades and a repair of the file system, and
// don't when the state is copied, or attached to another machine: when its directory was made, which nobody can copy, and the machine's
// number, which platforms change for copies. "-": not known.
func Whereabouts(cfg *config.Config) string {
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
