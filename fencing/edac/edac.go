// Package edac reads the kernel's counts of corrected and uncorrected errors in this host's memory modules.
//
// The counters are those of Documentation/admin-guide/RAS, in /sys/devices/system/edac/mc. They carry the same
// information as the events that rasdaemon records, and need neither its database nor a mounted tracefs.
package edac

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Path is where the memory controllers are, below the root of sysfs.
const Path = "devices/system/edac/mc"

// Errors counts a memory module's errors since its driver was loaded or its counters were reset.
type Errors struct {
	Module      string // the label from the board vendor or the operator, or else the module's location
	Corrected   uint64
	Uncorrected uint64
}

// Read reads all counters below the root of a sysfs. If it returns neither counters nor an error, the kernel has no
// driver for this host's memory controllers.
func Read(sys string) ([]Errors, error) {
	controllers, err := filepath.Glob(filepath.Join(sys, Path, "mc[0-9]*"))
	if err != nil {
		return nil, err
	}
	slices.Sort(controllers)
	var all []Errors
	var errs []error
	for _, dir := range controllers {
		found, err := readController(dir)
		all, errs = append(all, found...), append(errs, err)
	}
	return all, errors.Join(errs...)
}

func readController(dir string) ([]Errors, error) {
	name := filepath.Base(dir)
	rest, err := readPair(dir, "")
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the memory modules of %s: %w", name, err)
	}
	var all []Errors
	for _, e := range entries { // by name
		if !strings.HasPrefix(e.Name(), "dimm") && !strings.HasPrefix(e.Name(), "rank") {
			continue
		}
		m, err := readPair(filepath.Join(dir, e.Name()), "dimm_")
		if err != nil {
			return nil, err
		}
		m.Module = name + "/" + e.Name()
		if label := readText(filepath.Join(dir, e.Name(), "dimm_label")); label != "" {
			m.Module = label + " (" + m.Module + ")" // labels need not be unique, nor set
		}
		all = append(all, m)
		rest.Corrected -= min(rest.Corrected, m.Corrected)
		rest.Uncorrected -= min(rest.Uncorrected, m.Uncorrected)
	}
	// The controller also counts errors that it can't assign to a module.
	rest.Module = name
	return append(all, rest), nil
}

func readPair(dir, prefix string) (e Errors, err error) {
	if e.Corrected, err = readCount(filepath.Join(dir, prefix+"ce_count")); err == nil {
		e.Uncorrected, err = readCount(filepath.Join(dir, prefix+"ue_count"))
	}
	return e, err
}

func readCount(path string) (uint64, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // not every driver counts everything
	}
	if err != nil {
		return 0, fmt.Errorf("read a counter of memory errors: %w", err)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s is not a counter: %w", path, err)
	}
	return n, nil
}

// labelMax bounds a label in bytes, because it appears in events and reasons.
const labelMax = 64

func readText(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	s := strings.TrimSpace(string(b))
	return strings.ToValidUTF8(s[:min(len(s), labelMax)], "")
}

// Since returns the new errors between two samples, for the modules that have any. A counter that has decreased was
// reset. A module that is missing from the earlier sample has no new errors, because their age is unknown.
func Since(before, now []Errors) []Errors {
	var fresh []Errors
	for _, n := range now {
		i := slices.IndexFunc(before, func(b Errors) bool { return b.Module == n.Module })
		if i < 0 {
			continue
		}
		grown := func(was, is uint64) uint64 {
			if is < was {
				return is
			}
			return is - was
		}
		n.Corrected, n.Uncorrected = grown(before[i].Corrected, n.Corrected), grown(before[i].Uncorrected, n.Uncorrected)
		if cmp.Or(n.Corrected, n.Uncorrected) > 0 {
			fresh = append(fresh, n)
		}
	}
	return fresh
}
