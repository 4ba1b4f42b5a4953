// Package selftest finds out whether a host runs guests correctly: it boots a small guest of its own, whose vCPUs check each
// other and their machine, captures it all the time, and moves it into new machines from the captures alone. What the guest
// checks and how is in README.md; build its image with make.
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

// MaxFailures is how many failures of a check are kept in words.
const MaxFailures = 16

// Options say on what machine the test runs, and for how long.
type Options struct {
	CPUs        int        // vCPUs; 0: 1
	MemoryBytes uint64     // 0: DefaultMemory
	CPU         *cpu.Model // what the guest sees; nil: all that this host has

	// The run ends with the first move after Duration, or after so many Moves; 0 is no limit. Without either it ends with its
	// context.
	Duration time.Duration
	Moves    int

	// Patience is how long a vCPU may stand still before that is a failure; 0: one minute.
	Patience time.Duration
	Progress func(Progress) // called after each move; may be nil
	Log      *zap.Logger    // nil logs nothing

	// New makes the machines; nil: vmm.New. Tests make mistakes in here, which the guest has to find.
	New func(vmm.Config) (*vmm.Machine, error)
}

// Progress is how far a run has got.
type Progress struct {
	Elapsed time.Duration
	Rounds  uint64 // of the vCPU that has done the fewest
	Pauses  int
	Moves   int
}

// Result is what a run has found.
type Result struct {
	CPUs        int           `json:"cpus"`
	MemoryBytes uint64        `json:"memory_bytes"`
	Elapsed     time.Duration `json:"elapsed_ns"`
	Rounds      uint64        `json:"rounds"` // of the vCPU that has done the fewest
	Pauses      int           `json:"pauses"` // with a capture each
	Moves       int           `json:"moves"`  // into a new machine
	Checks      []Check       `json:"checks"` // always the same ones, in the same order
}

// Passed says that the guest was moved at least once and that nothing was wrong.
func (r Result) Passed() bool {
	for _, c := range r.Checks {
		if len(c.Failures) > 0 {
			return false
		}
	}
	return r.Moves > 0
}

// Check is one thing that was checked all the time.
type Check struct {
	Name     string   `json:"name"`               // for programs; it does not change
	Title    string   `json:"title"`              // for people
	Count    uint64   `json:"count"`              // how often it was checked
	Skipped  string   `json:"skipped,omitempty"`  // why this host can't be checked for it
	Failures []string `json:"failures,omitempty"` // in words, at most MaxFailures
}
