package web

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var (
	sizeSyntax = regexp.MustCompile(`^(\d*[.,]?\d+) ?(?:([KMGT])(?:I?B)?)?$`)
	// thousands matches what is a fraction in one country and a whole number in another.
	thousands = regexp.MustCompile(`^[1-9]\d{0,2}[.,]\d{3}$`)
)

// parseSize reads a size, which is in GiB unless it has a unit, and rounds it up to whole pages.
func parseSize(text string, limit uint64) (uint64, error) {
	parts := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.Join(strings.Fields(text), " ")))
	if parts == nil {
		return 0, errors.New("enter one size, such as 512 MiB, 40 GiB or 1.5 TiB")
	}
	if thousands.MatchString(parts[1]) {
		return 0, fmt.Errorf("%s is ambiguous: omit the thousands separator, or use a smaller unit", parts[1])
	}
	n, _ := strconv.ParseFloat(strings.Replace(parts[1], ",", ".", 1), 64) // an overflow is infinite
	bytes := n * map[string]float64{"K": 1 << 10, "M": 1 << 20, "": 1 << 30, "G": 1 << 30, "T": 1 << 40}[parts[2]]
	if bytes > float64(limit) || bytes < raftstate.MinMemoryBytes {
		return 0, fmt.Errorf("the size must be between 1 MiB and %s", exactSize(limit))
	}
	return (uint64(bytes) + raftstate.PageBytes - 1) / raftstate.PageBytes * raftstate.PageBytes, nil
}

// exactSize is for fields: unlike size, it never rounds.
func exactSize(bytes uint64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB"} {
		if shift := 40 - 10*i; bytes%(1<<shift) == 0 {
			return fmt.Sprintf("%d %s", bytes>>shift, unit)
		}
	}
	return strconv.FormatFloat(float64(bytes)/1024, 'f', -1, 64) + " KiB"
}
