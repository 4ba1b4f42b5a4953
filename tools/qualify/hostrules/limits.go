package hostrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Limits holds the kernel's limits on open files. Pollux locks no memory and depends on no other limit.
type Limits struct {
	// Files is the limit on open files. Daemon is true if it is the daemon's limit, and false if it is this process's.
	Files  uint64
	Daemon bool
	// SystemFiles is the host-wide limit, and SystemOpen the number of open files on the host.
	SystemFiles, SystemOpen uint64
}

var (
	filesQuestion       = qualify.Question{ID: "limits.files", Area: AreaLimits, Title: "Open files (daemon)"}
	systemFilesQuestion = qualify.Question{ID: "limits.system-files", Area: AreaLimits, Title: "Open files (host)"}
)

const (
	// minFiles is enough for the processes, disks and connections of a few hundred guests.
	minFiles = 4096
	// A tenth of the host-wide limit must be free.
	spareFilesDivisor = 10
	// Recent systemd sets the limit to the largest possible value.
	unlimited = 1 << 40
)

// Checks evaluates the limits.
func (l Limits) Checks() []qualify.Check {
	format := "at most %d"
	if !l.Daemon {
		format = "at most %d in this shell; the daemon is not running"
	}
	seen := fmt.Sprintf(format, l.Files)
	files := filesQuestion.Passed(seen)
	if l.Files < minFiles {
		files = filesQuestion.Warning(seen, "Add LimitNOFILE=65536 to the [Service] section of the daemon's unit.")
	}
	seen = fmt.Sprintf("%d of %d", l.SystemOpen, l.SystemFiles)
	if l.SystemFiles > unlimited {
		seen = fmt.Sprintf("%d, unlimited", l.SystemOpen)
	}
	system := systemFilesQuestion.Passed(seen)
	if l.SystemOpen > l.SystemFiles-l.SystemFiles/spareFilesDivisor {
		system = systemFilesQuestion.Failed(seen+": close to the limit", "Raise fs.file-max, or find the process that holds them (lsof).")
	}
	return []qualify.Check{files, system}
}
