package perf

import (
	"bufio"
	"cmp"
	"debug/elf"
	"debug/gosym"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// symbol is the start address of a kernel function.
type symbol struct {
	address uint64
	name    string
}

// symbols resolves addresses in the kernel and in the binary that daemons and data planes run.
type symbols struct {
	kernel []symbol
	binary *gosym.Table
}

const kallsymsPath = "/proc/kallsyms"

func newSymbols(binary string) (*symbols, error) {
	kernel, err := kernelSymbols()
	if err != nil {
		return nil, err
	}
	table, err := binarySymbols(binary)
	if err != nil {
		return nil, fmt.Errorf("read the symbols of %s: %w", binary, err)
	}
	return &symbols{kernel: kernel, binary: table}, nil
}

// binarySymbols reads the Go runtime's table for stack traces, which is present even in a stripped binary.
func binarySymbols(path string) (*gosym.Table, error) {
	f, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	lines, text := f.Section(".gopclntab"), f.Section(".text")
	if lines == nil || text == nil {
		return nil, errors.New("not a Go program")
	}
	table, err := lines.Data()
	if err != nil {
		return nil, err
	}
	return gosym.NewTable(nil, gosym.NewLineTable(table, text.Addr))
}

// kernelSymbols reads the kernel's symbols only once, because there are several hundred thousand.
var kernelSymbols = sync.OnceValues(func() ([]symbol, error) {
	f, err := os.Open(kallsymsPath)
	if err != nil {
		return nil, fmt.Errorf("read the kernel symbols: %w", err)
	}
	defer f.Close()
	return parseSymbols(f)
})

// parseSymbols parses the functions in /proc/kallsyms. It skips address 0, which unprivileged readers get for all
// symbols.
func parseSymbols(r io.Reader) ([]symbol, error) {
	var all []symbol
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 3 || !strings.EqualFold(f[1], "t") && !strings.EqualFold(f[1], "w") {
			continue
		}
		if address, err := strconv.ParseUint(f[0], 16, 64); err == nil && address != 0 {
			all = append(all, symbol{address, f[2]})
		}
	}
	slices.SortStableFunc(all, func(a, b symbol) int { return cmp.Compare(a.address, b.address) })
	return all, lines.Err()
}

func (s *symbols) ofKernel(address uint64) string {
	i, found := slices.BinarySearchFunc(s.kernel, address, func(a symbol, b uint64) int { return cmp.Compare(a.address, b) })
	if !found {
		i--
	}
	if i < 0 {
		return "kernel"
	}
	return s.kernel[i].name
}

// modulePrefix is trimmed from the names of this module's functions.
const modulePrefix = "github.com/pollux-ha/pollux/"

// stack returns the function names of a sample, outermost first.
func (s *symbols) stack(one sample, ours bool) []string {
	var names []string
	for _, address := range one.kernel {
		names = append(names, s.ofKernel(address))
	}
	if ours {
		for i, address := range one.user {
			// Stack entries are return addresses, as is the user address of a system call. Only the innermost address
			// of a user-mode sample points at the instruction itself.
			if i > 0 || len(one.kernel) > 0 {
				address--
			}
			if f := s.binary.PCToFunc(address); f != nil {
				names = append(names, strings.TrimPrefix(f.Name, modulePrefix))
			}
		}
	}
	slices.Reverse(names)
	return names
}
