// Package ovmf checks whether an OVMF build can enforce Secure Boot without system management mode. Builds differ in
// that, and their file names don't show it.
package ovmf

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/ulikunitz/xz/lzma"
)

// ErrNoSecureBoot means that a firmware would boot anything regardless of its variables, or would not run here at all.
var ErrNoSecureBoot = errors.New("this firmware can't do Secure Boot here")

// OVMF's drivers are in one compressed section, each under its own GUID. These are the GUIDs in their stored byte
// order.
const (
	CompressedSection = "\x98\x58\x4e\xee\x14\x39\x59\x42\x9d\x6e\xdc\x7b\xd7\x94\x03\xcf"
	SecureBootDriver  = "\x4f\xa4\xe6\xf0\x95\x71\xc3\x41\xac\x64\x54\xf2\x02\xcd\x0a\x21" // SecureBootConfigDxe
	SMMDriver         = "\xda\xa6\xa2\x2f\xd5\x11\xc3\x4d\x99\x9a\x74\x96\x48\xb0\x3c\x56" // PiSmmIpl
)

// maxDrivers limits that section and its LZMA dictionary, in bytes. OVMF needs about 16 MiB.
const maxDrivers = 64 << 20

// CheckSecureBoot returns an error if the firmware code is unusable for a guest with Secure Boot. It takes about a
// second.
func CheckSecureBoot(code []byte) error {
	drivers, err := unpackDrivers(code)
	switch {
	case err != nil:
		err = fmt.Errorf("its drivers can't be read (%w)", err)
	case !bytes.Contains(drivers, []byte(SecureBootDriver)):
		err = errors.New("it was built without")
	case bytes.Contains(drivers, []byte(SMMDriver)):
		err = errors.New("it needs system management mode, which guests don't have")
	default:
		return nil
	}
	return fmt.Errorf("%w: %w. OVMF_CODE_4M.fd of Debian 12's package ovmf can: name such a file under [firmware] in the host's configuration", ErrNoSecureBoot, err)
}

func unpackDrivers(code []byte) ([]byte, error) {
	const rest = 4 // of the section's header: data offset u16, attributes u16
	_, section, _ := bytes.Cut(code, []byte(CompressedSection))
	if len(section) < rest {
		return nil, errors.New("there are none")
	}
	r, err := lzma.ReaderConfig{DictCap: maxDrivers}.NewReader(bytes.NewReader(section[rest:]))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxDrivers))
}
