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

// Whoever can put files into the daemon's directories has the host: processes that begin as root read their configuration there. The same
// goes for fence agents, which are run as root. Where an operator has named something that belongs to somebody, or that everybody may write to,
// the daemon goes on and says so.

// strangersIn says of each of the daemon's directories and programs that others may write to it, and what to do about that.
func strangersIn(cfg *config.Config) map[string]string {
	found := map[string]string{}
	places := []string{cfg.StateDir, cfg.PKIDir(), cfg.KeysDir(), cfg.GuestsDir(), cfg.RunDir, cfg.ProcessDir()}
	places = slices.AppendSeq(places, maps.Values(cfg.Storage))
	for _, part := range cfg.Fencing.Parts() {
		places = append(places, part.Agent, filepath.Dir(part.Agent))
	}
	for _, dir := range places {
		info, err := os.Stat(dir)
		if err != nil {
			continue // whoever needs it says so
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
