package bench

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// Report holds the results of a run. Its JSON form is documented and stable.
type Report struct {
	Machine string    `json:"machine"` // CPU count and model, kernel, KVM module
	Commit  string    `json:"commit"`
	Started time.Time `json:"started"`
	Rows    []Row     `json:"rows"`
}

// Row is one figure. Value is the median of the samples, unless Note specifies otherwise. Fields that do not apply are
// omitted.
type Row struct {
	ID      string  `json:"id"`
	Case    string  `json:"case"`
	Unit    string  `json:"unit"`
	Value   float64 `json:"value"`
	P50     float64 `json:"p50"`
	P90     float64 `json:"p90"`
	P99     float64 `json:"p99"`
	Samples int     `json:"samples"`

	Baseline *float64 `json:"baseline,omitempty"` // in the same unit, from the same run
	Ratio    *float64 `json:"ratio,omitempty"`    // Value divided by Baseline

	Target  *float64 `json:"target,omitempty"`   // applies to Ratio if there is one, else to Value
	AtLeast bool     `json:"at_least,omitempty"` // the target is a lower bound, not an upper one
	Reached *bool    `json:"reached,omitempty"`

	// Phases breaks the figure down by named phase.
	Phases map[string]Phase `json:"phases,omitempty"`
	// Note describes what was measured, and what limits it on this machine.
	Note string `json:"note,omitempty"`
}

// Phase is one component of a row's figure.
type Phase struct {
	Unit    string  `json:"unit"`
	P50     float64 `json:"p50"`
	P90     float64 `json:"p90"`
	P99     float64 `json:"p99"`
	Samples int     `json:"samples"`
}

// row returns a row that summarizes s.
func row(id, name, unit string, s samples) Row {
	q := s.quantiles()
	return Row{ID: id, Case: name, Unit: unit, Value: round(q.p50), P50: round(q.p50), P90: round(q.p90), P99: round(q.p99), Samples: len(s)}
}

// against sets the baseline and the ratio to it.
func (r Row) against(baseline float64) Row {
	r = r.withBaseline(baseline)
	if baseline != 0 {
		ratio := round(r.Value / baseline)
		r.Ratio = &ratio
	}
	return r
}

// withBaseline sets a baseline for reference only, without a ratio. Set the target first, so that it applies to the
// value.
func (r Row) withBaseline(baseline float64) Row {
	b := round(baseline)
	r.Baseline = &b
	return r
}

// atMost sets an upper bound as the target, and toReach a lower bound. The target applies to the ratio if the row
// already has a baseline, else to the value.
func (r Row) atMost(target float64) Row { return r.withTarget(target, false) }

func (r Row) toReach(target float64) Row { return r.withTarget(target, true) }

func (r Row) withTarget(target float64, atLeast bool) Row {
	r.Target, r.AtLeast = &target, atLeast
	if r.Samples == 0 {
		return r // no verdict without samples
	}
	v := r.Value
	if r.Baseline != nil {
		if r.Ratio == nil {
			return r
		}
		v = *r.Ratio
	}
	reached := v <= target
	if atLeast {
		reached = v >= target
	}
	r.Reached = &reached
	return r
}

func (r Row) split(p phases) Row {
	r.Phases = p.summary()
	return r
}

func (r Row) withNote(format string, a ...any) Row {
	r.Note = fmt.Sprintf(format, a...)
	return r
}

// WriteJSON writes the report as JSON.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}

// Missed returns an error that names the rows that missed their targets, or nil if there are none.
func (r *Report) Missed() error {
	var errs []error
	for _, row := range r.Rows {
		if row.Reached != nil && !*row.Reached {
			errs = append(errs, fmt.Errorf("%s, %s: target missed", row.ID, row.caption()))
		}
	}
	return errors.Join(errs...)
}

const maxReportBytes = 16 << 20

// ReadReport reads what WriteJSON has written.
func ReadReport(path string) (*Report, error) {
	b, err := textfile.ReadFile(path, maxReportBytes)
	if err != nil {
		return nil, err
	}
	var r Report
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, fmt.Errorf("%s is not a report: %w", path, err)
	}
	return &r, nil
}

// newReport returns an empty report for this host and the given version of the binary.
func newReport(version string) *Report {
	return &Report{Machine: describeHost(), Commit: commit(version), Started: time.Now().UTC().Truncate(time.Second), Rows: []Row{}}
}

// describeHost returns a one-line description of this host.
func describeHost() string {
	parts := []string{fmt.Sprintf("%d x %s", runtime.NumCPU(), cpuModel())}
	if cpuid.CPU.HypervisorVendorString == "TCGTCGTCGTCG" {
		parts[0] += ", emulated"
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		parts = append(parts, unix.ByteSliceToString(u.Sysname[:])+" "+unix.ByteSliceToString(u.Release[:]))
	}
	for _, name := range []string{"kvm_intel", "kvm_amd", "kvm_pvm"} {
		if _, err := os.Stat(filepath.Join("/sys/module", name)); err == nil {
			parts = append(parts, strings.ReplaceAll(name, "_", "-"))
		}
	}
	return strings.Join(parts, ", ")
}

func cpuModel() string {
	b, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		if key, value, ok := strings.Cut(lines.Text(), ":"); ok && strings.TrimSpace(key) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// commit returns the version or VCS revision that this binary was built from.
func commit(version string) string {
	if version != "" && version != "dev" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		revision, dirty := "", ""
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				revision = s.Value
			case s.Key == "vcs.modified" && s.Value == "true":
				dirty = "-dirty"
			}
		}
		if revision != "" {
			return revision + dirty
		}
	}
	return "dev"
}
