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

// symbol is where a function of the kernel begins.
type symbol struct {
	address uint64
	name    string
}

// symbols name functions: the kernel's, and those of the program that daemons and guests' processes run.
type symbols struct {
	kernel  []symbol
	program *gosym.Table
}

// allSymbols is where the kernel lists its functions.
const allSymbols = "/proc/kallsyms"

func newSymbols(program string) (*symbols, error) {
	kernel, err := kernelSymbols()
	if err != nil {
		return nil, err
	}
	table, err := programSymbols(program)
	if err != nil {
		return nil, fmt.Errorf("read the symbols of %s: %w", program, err)
	}
	return &symbols{kernel: kernel, program: table}, nil
}

// programSymbols reads the table that Go's runtime has for its stack traces. A stripped program has that, too.
func programSymbols(path string) (*gosym.Table, error) {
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

// kernelSymbols are read once: there are some hundred thousand.
var kernelSymbols = sync.OnceValues(func() ([]symbol, error) {
	f, err := os.Open(allSymbols)
	if err != nil {
		return nil, fmt.Errorf("read the kernel symbols: %w", err)
	}
	defer f.Close()
	return parseSymbols(f)
})

// parseSymbols reads the functions of /proc/kallsyms. There they all have the address 0 for those who may not know it.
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

// modulePrefix is what the names of our own functions begin with. They are told without it.
const modulePrefix = "github.com/pollux-ha/pollux/"

// stack names the functions of a sample, the outermost first.
func (s *symbols) stack(one sample, ours bool) []string {
	var names []string
	for _, address := range one.kernel {
		names = append(names, s.ofKernel(address))
	}
	if ours {
		for i, address := range one.user {
			// An address on the stack is where a function goes on after a call, and so is that of a system call. Only the innermost
			// one of a sample outside of the kernel is that of the instruction itself.
			if i > 0 || len(one.kernel) > 0 {
				address--
			}
			if f := s.program.PCToFunc(address); f != nil {
				names = append(names, strings.TrimPrefix(f.Name, modulePrefix))
			}
		}
	}
	slices.Reverse(names)
	return names
}
