package cpu

import "strings"

// Bit is the position of a feature in CPUID.
type Bit struct {
	Function, Index uint32
	Register        int // 0 to 3: EAX, EBX, ECX, EDX
	Mask            uint32
}

// registers maps each feature word to its CPUID register.
var registers = [words]Bit{
	w1ECX: {Function: 1, Register: 2}, w1EDX: {Function: 1, Register: 3},
	w7EBX: {Function: 7, Register: 1}, w7ECX: {Function: 7, Register: 2}, w7EDX: {Function: 7, Register: 3},
	w71EAX: {Function: 7, Index: 1, Register: 0}, w71EDX: {Function: 7, Index: 1, Register: 3}, w72EDX: {Function: 7, Index: 2, Register: 3},
	wD1EAX: {Function: 0xd, Index: 1, Register: 0},
	w81ECX: {Function: 0x8000_0001, Register: 2}, w81EDX: {Function: 0x8000_0001, Register: 3},
	w87EDX: {Function: 0x8000_0007, Register: 3}, w88EBX: {Function: 0x8000_0008, Register: 1},
	w21EAX: {Function: 0x8000_0021, Register: 0}, w21ECX: {Function: 0x8000_0021, Register: 2},
	wKVM: {Function: 0x4000_0001, Register: 0},
}

// allBits maps the names of all features to their bits, including those hidden from guests.
var allBits = func() map[string]Bit {
	all := map[string]Bit{}
	for w, text := range featureNames {
		for n, name := range strings.Fields(text) {
			if name != "-" {
				b := registers[w]
				b.Mask = 1 << n
				all[strings.TrimPrefix(name, "!")] = b
			}
		}
	}
	return all
}()

// FindBit finds a feature by name, even if it is hidden from guests.
func FindBit(name string) (Bit, bool) {
	b, ok := allBits[name]
	return b, ok
}

// Register returns one of the leaf's four registers, numbered as in Bit.
func (l *Leaf) Register(n int) *uint32 { return [...]*uint32{&l.EAX, &l.EBX, &l.ECX, &l.EDX}[n] }
