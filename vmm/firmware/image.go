package firmware

import (
	"bytes"
	"errors"
	"fmt"
	"os"
)

// Paths of the 4 MiB build in Debian's package ovmf, which has no enrolled Secure Boot keys and no system management
// mode.
const (
	DefaultCode = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	DefaultVars = "/usr/share/OVMF/OVMF_VARS_4M.fd"
)

// ErrMissing means that there is no firmware to boot.
var ErrMissing = errors.New("UEFI firmware is missing")

// Image is firmware as packaged.
type Image struct {
	Code []byte // CodeSize bytes
	Vars []byte // VarsSize bytes: a new guest's variables

	secure bool // CheckSecureBoot has passed
}

// ReadImage reads the two files. An empty path means Debian's.
func ReadImage(code, vars string) (*Image, error) {
	if code == "" {
		code = DefaultCode
	}
	if vars == "" {
		vars = DefaultVars
	}
	i := &Image{}
	for _, f := range []struct {
		path string
		size int
		to   *[]byte
	}{{code, CodeSize, &i.Code}, {vars, VarsSize, &i.Vars}} {
		b, err := os.ReadFile(f.path)
		if err != nil {
			return nil, fmt.Errorf("%w: %w: install the package ovmf on this host, or set the firmware's path in its configuration", ErrMissing, err)
		}
		if len(b) != f.size {
			return nil, fmt.Errorf("%s has %d bytes where %d are needed: give OVMF's build with 4 MiB of flash memory (OVMF_CODE_4M.fd and OVMF_VARS_4M.fd)",
				f.path, len(b), f.size)
		}
		*f.to = b
	}
	if !isVolume(i.Vars) {
		return nil, fmt.Errorf("%s holds no firmware variables", vars)
	}
	return i, nil
}

// isVolume reports whether b begins with a firmware volume (UEFI Platform Initialization 1.7, volume 3, 3.2.1).
func isVolume(b []byte) bool { return bytes.HasPrefix(b[0x28:], []byte("_FVH")) }

const volumeHeader = 0x38 // covers the bytes that isVolume checks

// Holds reports whether a flash file contains firmware and variables.
func Holds(f BlockFile) bool {
	var start [volumeHeader]byte
	for _, at := range []int64{0, VarsSize} {
		if _, err := f.ReadAt(start[:], at); err != nil || !isVolume(start[:]) {
			return false
		}
	}
	return true
}

// BootOptions are the firmware options of a cold boot.
type BootOptions struct {
	SecureBoot bool
	// KeepCode boots the code in the file instead of the image's.
	KeepCode bool
}

// Prepare readies the file for a cold boot: it gets the image's code, and the image's variables if it has none yet. If
// i is nil, or lacks the requested Secure Boot, the file's own code boots if it has any: an operator may have removed
// the package from a host that holds a guest's copy.
func (f *Flash) Prepare(i *Image, s BootOptions) error {
	if _, err := f.file.ReadAt(f.array, 0); err != nil {
		return fmt.Errorf("read the firmware and its variables: %w", err)
	}
	if i == nil && !Holds(f.file) {
		return fmt.Errorf("%w: the guest has not booted yet, and this host has none to give it: install the package ovmf", ErrMissing)
	}
	code, err := choose(i, f.array[VarsSize:], f.bootedSecurely(), s)
	if err != nil {
		return err
	}
	f.replace(VarsSize, code)
	if i != nil && len(bytes.Trim(f.array[:VarsSize], "\x00")) == 0 {
		f.replace(0, i.Vars)
	}
	if err := f.setSecureBoot(s.SecureBoot); err != nil {
		return err
	}
	if f.sync(); f.status&statusProgramError != 0 {
		return errors.New("the guest's firmware and variables can't be written")
	}
	return nil
}

// choose returns the code that boots: the image's, or the guest's own. checked is true if the latter is known to
// support Secure Boot.
func choose(i *Image, own []byte, checked bool, s BootOptions) (code []byte, err error) {
	var offered []*Image
	keeps := isVolume(own) && (s.KeepCode || i != nil && bytes.Equal(i.Code, own))
	if i != nil && !keeps {
		offered = append(offered, i)
	}
	if isVolume(own) {
		offered = append(offered, &Image{Code: own, secure: checked})
	}
	for _, o := range offered {
		if !s.SecureBoot {
			return o.Code, nil
		}
		if err = o.CheckSecureBoot(); err == nil {
			return o.Code, nil
		}
	}
	if keeps && s.KeepCode {
		err = fmt.Errorf("%w. A guest with a TPM takes it only with --follow-firmware", err)
	}
	return nil, err
}

// replace overwrites a part of the flash memory.
func (f *Flash) replace(at uint32, data []byte) {
	for done := 0; done < len(data); done += blockSize {
		// Skip unchanged blocks, because a power loss may tear a block that is being written.
		if to, block := f.array[int(at)+done:][:blockSize], data[done:][:blockSize]; !bytes.Equal(to, block) {
			copy(to, block)
			f.store(at+uint32(done), block)
		}
	}
}
