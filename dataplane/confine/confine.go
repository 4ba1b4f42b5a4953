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

// Options say what a process keeps.
type Options struct {
	// User is the process's own user, and group, from now on; 0: it keeps the one that it has, and WithoutUser says why.
	User        uint32
	WithoutUser string
	// Groups are further groups of it.
	Groups []int
	// Root is an empty directory; what the process sees is put together there. Empty: the process has no mounts of
	// its own, and Without says why.
	Root    string
	Without string
	// Dirs are all that is to be seen, at the places where they are.
	Dirs []Dir
	// Programs is for a process that is there to start a program in this directory. It also sees the host's installed programs and libraries,
	// has a small /tmp of its own, and no list of system calls: what it starts would be bound by that.
	Programs string
	// Kill ends the process at any call that is not on the list, and not only at those that no process of ours
	// could ever mean.
	Kill bool
}

// Dir is a directory that a confined process sees. Devices and programs in it are of no use there.
type Dir struct {
	Path     string // absolute
	Writable bool
	programs bool // they are of use
}

// Lack is a measure that could not be taken.
type Lack struct {
	Measure Measure
	Reason  string
	Cgo     bool // the reason is errCgo
}

// Report tells which measures are in force.
type Report struct {
	Taken   []Measure
	Missing []Lack
}

// Err is an error that names what is missing, nil if nothing is.
func (r Report) Err() error {
	if len(r.Missing) == 0 {
		return nil
	}
	return errors.New("not fully sandboxed: " + r.Gaps())
}

// Gaps are the missing measures with their reasons, in words; "": none.
func (r Report) Gaps() string {
	var all []string
	for _, l := range r.Missing {
		all = append(all, string(l.Measure)+" ("+l.Reason+")")
	}
	return strings.Join(all, ", ")
}

// But is the report without what may be missing.
func (r Report) But(spared []string) Report {
	r.Missing = slices.DeleteFunc(slices.Clone(r.Missing), func(l Lack) bool { return slices.Contains(spared, string(l.Measure)) })
	return r
}

func (r *Report) note(m Measure, err error) {
	if err != nil {
		r.Missing = append(r.Missing, Lack{m, strings.ReplaceAll(err.Error(), "\n", "; "), errors.Is(err, errCgo)})
		return
	}
	r.Taken = append(r.Taken, m)
}

// errHalf says that a measure broke off where the process can neither go on nor back.
var errHalf = errors.New("sandbox setup was interrupted")

// Apply takes the measures, in an order in which none needs what an earlier one has taken away. An error means that the
// process must end; what this machine can't do is no error but in the report.
func Apply(o Options) (Report, error) {
	runtime.LockOSThread() // no_new_privs and the filter begin on one thread
	defer runtime.UnlockOSThread()
	var r Report
	hidden := hideFiles(o)
	if errors.Is(hidden, errHalf) {
		return r, hidden
	}
	r.note(OwnFiles, hidden)
	emptied := dropBounding()
	alone := become(o)
	if errors.Is(alone, errHalf) {
		return r, alone
	}
	r.note(OwnUser, alone)
	r.note(Limits, limit(alone == nil))
	r.note(NoCapabilities, errors.Join(emptied, dropCapabilities()))
	if o.Programs == "" {
		r.note(SystemCalls, restrictCalls(o.Kill))
	}
	return r, nil
}

// namedErr says what was being done when the kernel refused.
func namedErr(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
