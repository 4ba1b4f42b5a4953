// Package selftest checks that a host runs guests correctly. It boots a small guest whose vCPUs check each other and
// their machine, captures it continuously, and moves it into new machines from the captures alone. README.md describes
// the guest's checks. Build its image with make.
package selftest

import (
	_ "embed"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/cpu"
	"github.com/pollux-ha/pollux/vmm/memory"
)

//go:embed selftest.elf
var image []byte

// Bounds of Options.MemoryBytes.
const (
	MinMemory     = 8 << 20
	DefaultMemory = 32 << 20
	MaxMemory     = memory.LowLimit // the guest uses no memory above 4 GiB
)

// MaxFailures is how many failure messages are kept for each check.
const MaxFailures = 16

// Options configure the test's machine and duration.
type Options struct {
	CPUs        int        // vCPUs; 0 means 1
	MemoryBytes uint64     // 0 means DefaultMemory
	CPU         *cpu.Model // what the guest sees; nil for all of this host's features

	// The run ends with the first move after Duration, or after the given number of Moves; 0 means no limit. Without
	// either it ends with its context.
	Duration time.Duration
	Moves    int

	// Timeout is how long a vCPU may make no progress before that is a failure; 0 means one minute.
	Timeout  time.Duration
	Progress func(Progress) // called after each move; may be nil
	Log      *zap.Logger    // nil logs nothing

	// New creates the machines; nil means vmm.New. Tests use it to inject faults, which the guest has to detect.
	New func(vmm.Config) (*vmm.Machine, error)
}

// Progress is how far a run has got.
type Progress struct {
	Elapsed time.Duration
	Rounds  uint64 // of the slowest vCPU
	Pauses  int
	Moves   int
}

// Result is the outcome of a run.
type Result struct {
	CPUs        int           `json:"cpus"`
	MemoryBytes uint64        `json:"memory_bytes"`
	Elapsed     time.Duration `json:"elapsed_ns"`
	Rounds      uint64        `json:"rounds"` // of the slowest vCPU
	Pauses      int           `json:"pauses"` // with a capture each
	Moves       int           `json:"moves"`  // into a new machine
	Checks      []Check       `json:"checks"` // always the same ones, in the same order
}

// Passed reports whether the guest was moved at least once and no check failed.
func (r Result) Passed() bool {
	for _, c := range r.Checks {
		if len(c.Failures) > 0 {
			return false
		}
	}
	return r.Moves > 0
}

// Check is a property that was checked throughout the run.
type Check struct {
	Name     string   `json:"name"`               // machine-readable and stable
	Title    string   `json:"title"`              // human-readable
	Count    uint64   `json:"count"`              // how often it was checked
	Skipped  string   `json:"skipped,omitempty"`  // why this host can't be checked for it
	Failures []string `json:"failures,omitempty"` // at most MaxFailures messages
}
