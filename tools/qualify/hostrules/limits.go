package hostrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Limits are the kernel's on files. Pollux locks no memory, and needs no other.
type Limits struct {
	// Files is how many the daemon may have open at most; Daemon says that it was asked, and not this program's shell.
	Files  uint64
	Daemon bool
	// SystemFiles is how many the whole host may have, SystemOpen how many it has.
	SystemFiles, SystemOpen uint64
}

var (
	askFiles       = qualify.Question{ID: "limits.files", Area: AreaLimits, Title: "Open files (daemon)"}
	askSystemFiles = qualify.Question{ID: "limits.system-files", Area: AreaLimits, Title: "Open files (host)"}
)

const (
	// leastFiles is enough for some hundred guests, with each one's processes, disks and connections.
	leastFiles = 4096
	// of the host's files a tenth must be free.
	spareFiles = 10
	// Today's systemd sets the limit to the largest number that there is.
	unlimited = 1 << 40
)

// Checks judges them.
func (l Limits) Checks() []qualify.Check {
	whose := "at most %d"
	if !l.Daemon {
		whose = "at most %d in this shell; the daemon is not running"
	}
	seen := fmt.Sprintf(whose, l.Files)
	files := askFiles.Passed(seen)
	if l.Files < leastFiles {
		files = askFiles.Warning(seen, "Add LimitNOFILE=65536 to the [Service] section of the daemon's unit.")
	}
	seen = fmt.Sprintf("%d of %d", l.SystemOpen, l.SystemFiles)
	if l.SystemFiles > unlimited {
		seen = fmt.Sprintf("%d, unlimited", l.SystemOpen)
	}
	system := askSystemFiles.Passed(seen)
	if l.SystemOpen > l.SystemFiles-l.SystemFiles/spareFiles {
		system = askSystemFiles.Failed(seen+": close to the limit", "Raise fs.file-max, or find the process that holds them (lsof).")
	}
	return []qualify.Check{files, system}
}
