package confine

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Measure is one part of the confinement.
type Measure string

// The measures.
const (
	OwnFiles       Measure = ipc.OwnFiles
	Limits         Measure = ipc.Limits
	OwnUser        Measure = ipc.OwnUser
	NoCapabilities Measure = ipc.NoCapabilities
	SystemCalls    Measure = ipc.SystemCalls
)

// Options configure the confinement.
type Options struct {
	// User is the new user and group ID. If it is 0, the process keeps its own, and WithoutUser gives the reason.
	User        uint32
	WithoutUser string
	// Groups are its supplementary groups.
	Groups []int
	// Root is an empty directory in which the new root is assembled. If it is "", the process has no mount namespace of
	// its own, and Without gives the reason.
	Root    string
	Without string
	// Dirs are the only visible directories. They keep their paths.
	Dirs []Dir
	// BinaryDir is set for a process whose job is to execute a program from this directory. It also sees the host's
	// installed programs and libraries, and has a small private /tmp. It gets no seccomp filter, because the program
	// would inherit that.
	BinaryDir string
	// Kill ends the process at any system call that is not allowed, and not only at the hostile ones.
	Kill bool
}

// Dir is a directory that a confined process sees. It is mounted nodev and noexec.
type Dir struct {
	Path       string // absolute
	Writable   bool
	executable bool // mount it without noexec
}

// Gap is a measure that could not be applied.
type Gap struct {
	Measure Measure
	Reason  string
	Cgo     bool // the reason is errCgo
}

// Report lists which measures are in force.
type Report struct {
	Taken   []Measure
	Missing []Gap
}

// Err returns an error that names the missing measures, or nil if there are none.
func (r Report) Err() error {
	if len(r.Missing) == 0 {
		return nil
	}
	return errors.New("not fully sandboxed: " + r.Gaps())
}

// Gaps describes the missing measures and their reasons. It returns "" if there are none.
func (r Report) Gaps() string {
	var all []string
	for _, l := range r.Missing {
		all = append(all, string(l.Measure)+" ("+l.Reason+")")
	}
	return strings.Join(all, ", ")
}

// Except returns the report without the measures that are allowed to be missing.
func (r Report) Except(allowed []string) Report {
	r.Missing = slices.DeleteFunc(slices.Clone(r.Missing), func(l Gap) bool { return slices.Contains(allowed, string(l.Measure)) })
	return r
}

func (r *Report) note(m Measure, err error) {
	if err != nil {
		r.Missing = append(r.Missing, Gap{m, strings.ReplaceAll(err.Error(), "\n", "; "), errors.Is(err, errCgo)})
		return
	}
	r.Taken = append(r.Taken, m)
}

// errInterrupted means that a measure failed at a point from which the process can neither continue nor go back.
var errInterrupted = errors.New("sandbox setup was interrupted")

// Apply applies the measures, in an order in which none needs what an earlier one has removed. After an error the
// process must exit. A measure that this host does not support is not an error, and is listed in the report.
func Apply(o Options) (Report, error) {
	runtime.LockOSThread() // no_new_privs and the filter must be set on the same thread
	defer runtime.UnlockOSThread()
	var r Report
	filesErr := hideFiles(o)
	if errors.Is(filesErr, errInterrupted) {
		return r, filesErr
	}
	r.note(OwnFiles, filesErr)
	boundingErr := dropBounding()
	userErr := switchUser(o)
	if errors.Is(userErr, errInterrupted) {
		return r, userErr
	}
	r.note(OwnUser, userErr)
	r.note(Limits, limit(userErr == nil))
	r.note(NoCapabilities, errors.Join(boundingErr, dropCapabilities()))
	if o.BinaryDir == "" {
		r.note(SystemCalls, restrictCalls(o.Kill))
	}
	return r, nil
}

// namedErr prefixes a non-nil error with the operation that failed.
func namedErr(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
