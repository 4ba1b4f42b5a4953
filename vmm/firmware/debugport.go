package firmware

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	debugPort  = 0x402
	debugMagic = 0xe9 // signals to the firmware that the port exists
	debugLine  = 512
	debugBytes = 16 << 10
)

// DebugPort keeps the newest output of SeaBIOS, or of a debug build of OVMF. The guest can't read it back, so it is not
// part of a checkpoint.
type DebugPort struct {
	mu      sync.Mutex // not the device lock, which may be what hangs
	ring    [debugBytes]byte
	written int

	log  *zap.Logger // nil unless the debug level is enabled
	line []byte
}

// Map adds the port to a machine. At debug level, log gets the output too.
func (d *DebugPort) Map(p platform.Platform, log *zap.Logger) error {
	if log.Core().Enabled(zap.DebugLevel) {
		d.log = log
	}
	if err := p.Ports().Map(debugPort, 1, d); err != nil {
		return fmt.Errorf("map the firmware's debug port: %w", err)
	}
	return nil
}

func (d *DebugPort) Read(_ uint64, data []byte) { data[0] = debugMagic }

func (d *DebugPort) Write(_ uint64, data []byte) {
	d.mu.Lock()
	d.ring[d.written%debugBytes] = data[0]
	d.written++
	d.mu.Unlock()
	if d.log == nil {
		return
	}
	if d.line = append(d.line, data[0]); data[0] == '\n' || len(d.line) >= debugLine {
		d.log.Debug(strings.TrimRight(string(d.line), "\r\n"))
		d.line = d.line[:0]
	}
}

// registerDump matches what SeaBIOS prints about a failed BIOS call or an unknown key, and OVMF about an exception.
var registerDump = regexp.MustCompile(`^ +(a|si)=|scancode|^[A-Z][A-Z0-9]+ +- [0-9A-F]{8}`)

// Lines returns the output as printable ASCII. Register dumps are separate, because they may hold guest data.
func (d *DebugPort) Lines() (messages, registers []string) {
	d.mu.Lock()
	ring, written := d.ring, d.written
	d.mu.Unlock()
	text := strings.Map(func(r rune) rune {
		if r == '\n' || r >= ' ' && r <= '~' {
			return r
		}
		return -1
	}, string(slices.Concat(ring[written%debugBytes:], ring[:written%debugBytes])))
	if written > debugBytes {
		_, text, _ = strings.Cut(text, "\n")
		messages = append(messages, "(older output was dropped)")
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSuffix(line, "\n"); registerDump.MatchString(line) {
			registers = append(registers, line)
		} else if line != "" {
			messages = append(messages, line)
		}
	}
	return messages, registers
}
