package supervisor

import (
	"errors"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// BootFiles returns the host files that a guest boots from.
func BootFiles(s raftstate.Spec) (files []string) {
	for _, file := range []string{s.Kernel, s.Initrd} {
		if file != "" && !strings.HasPrefix(file, "builtin:") {
			files = append(files, file)
		}
	}
	return files
}

// CheckBootFiles returns an error if this host's rules forbid one of the guest's boot files. A missing file is no
// error.
func CheckBootFiles(cfg *config.Config, guest string, s raftstate.Spec) error {
	rules := cfg.BootFiles(guest, s.UserFiles)
	var errs []error
	for _, file := range BootFiles(s) {
		if err := rules.Check(file); errors.Is(err, hostfile.ErrForbidden) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
