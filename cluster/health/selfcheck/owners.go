package selfcheck

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Any user who can put files into the daemon's directories controls the host, because processes that start as root read
// their configuration there. The same goes for fence agents, which run as root. If an operator has configured a path
// that another user owns or that is world-writable, the daemon continues with a warning.

// insecurePaths returns a warning, with the remedy, for each of the daemon's directories and executables that other
// users may write to.
func insecurePaths(cfg *config.Config) map[string]string {
	found := map[string]string{}
	places := []string{cfg.StateDir, cfg.PKIDir(), cfg.KeysDir(), cfg.GuestsDir(), cfg.RunDir, cfg.ProcessDir()}
	places = slices.AppendSeq(places, maps.Values(cfg.Storage))
	for _, part := range cfg.Fencing.Parts() {
		places = append(places, part.Agent, filepath.Dir(part.Agent))
	}
	for _, dir := range places {
		info, err := os.Stat(dir)
		if err != nil {
			continue // the code that needs it reports that
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		switch {
		case !ok:
		case st.Uid != 0 && int(st.Uid) != os.Geteuid():
			found[dir] = fmt.Sprintf("%s is owned by user %d, who can use it to become root on this host: change its owner to root (`%s`), and check it for modifications", dir, st.Uid, textfmt.Shell("chown", "root", dir))
		case info.Mode().Perm()&0o002 != 0:
			found[dir] = fmt.Sprintf("%s is world-writable, so any user of this host can become root through it: run `%s`, or configure another location if this one must be shared", dir, textfmt.Shell("chmod", "o-w", dir))
		}
	}
	return found
}
