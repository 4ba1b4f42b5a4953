package firmware

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"regexp"
)

// CopyCode copies from the code, which excludes the guest's variables. The device lock is held.
func (f *Flash) CopyCode(to []byte, offset int64) int { return copy(to, f.array[VarsSize+offset:]) }

var seaBIOSVersion = regexp.MustCompile(`1\.\d+\.\d+-[\w.+~-]{1,60}`)

// Identify names the code that a guest runs, which may come from another host's package. The digest is that of the
// package's file. OVMF has no version string. installed may be nil.
func Identify(code io.ReaderAt, bios bool, installed *Image) string {
	name, from := "UEFI", 0
	if bios {
		name, from = "SeaBIOS", CodeSize-biosSize
	}
	var block, zero [blockSize]byte
	var text []byte
	digest, same, loaded := sha256.New(), installed != nil, false
	for at := from; at < CodeSize; at += blockSize {
		if _, err := code.ReadAt(block[:], int64(at)); err != nil {
			return name + ": " + err.Error()
		}
		digest.Write(block[:])
		same, loaded = same && bytes.HasPrefix(installed.Code[at:], block[:]), loaded || block != zero
		if bios {
			text = append(text, block[:]...)
		}
	}
	if !loaded {
		return name + ": not loaded"
	}
	if version := seaBIOSVersion.Find(text); version != nil {
		name += " " + string(version)
	}
	return fmt.Sprintf("%s sha256=%x from_this_host=%t", name, digest.Sum(nil), same)
}

// Diagnose implements platform.Diagnoser.
func (f *Flash) Diagnose() []string {
	return []string{fmt.Sprintf("mode=%v status=%#x", f.mode, f.status)}
}

// Diagnose implements platform.Diagnoser.
func (f *Framebuffer) Diagnose() []string {
	mode, on := f.Mode()
	return []string{fmt.Sprintf("on=%t %dx%d", on, mode.Width, mode.Height)}
}
