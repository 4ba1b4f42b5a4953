package artifacts

import (
	"bytes"
	"testing"
)

func TestNotes(t *testing.T) {
	// As QEMU 10.0.2 of Debian has it.
	code := []byte{
		0x89, 0xb3, 0x10, 0xd7, 0xff, 0xff,
		0xc7, 0x83, 0xe4, 0x33, 0, 0, 0, 0, 0, 0,
		0x48, 0xc7, 0x83, 0xe8, 0x33, 0, 0, 0xff, 0xff, 0xff, 0xff,
	}
	if !notes(code) || notes(code[1:]) || notes(code[:26]) {
		t.Error("what notes an event is not found, or something else is taken for it")
	}
	other := []byte("\x7fELF, and nothing more")
	if was := bytes.Clone(other); forgetInjected(other) || acceptBusyTSS(other) || !bytes.Equal(was, other) {
		t.Error("something else is taken for QEMU")
	}
}
