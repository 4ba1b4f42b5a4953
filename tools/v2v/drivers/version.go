package drivers

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
)

// build is the last number of a virtio-win version: 285 for 0.1.285, whose drivers have versions like
// 100.101.104.28500. It is 0 if unknown.
type build int

// After lastGoodViostor, viostor could give two requests the same ID and complete the wrong one
// (kvm-guest-drivers-windows, issues 1466 and 1614; introduced by commit c09af908, fixed by 473619aa).
const lastGoodViostor, lastBadViostor build = 271, 294

func (b build) String() string { return fmt.Sprintf("0.1.%d", int(b)) }

// corrupts reports whether the viostor of this build can return wrong data.
func (b build) corrupts() bool { return b > lastGoodViostor && b <= lastBadViostor }

// goodViostor names the versions to use instead.
var goodViostor = fmt.Sprintf("virtio-win %v or a version after %v", lastGoodViostor, lastBadViostor)

var driverVer = regexp.MustCompile(`(?im)^[ \t]*DriverVer[ \t]*=[^,\n]*,[ \t]*\d+\.\d+\.\d+\.(\d{1,5})\b`)

// infBuild reads the DriverVer of an .inf file, which may be in UTF-16.
func infBuild(inf []byte) build {
	m := driverVer.FindSubmatch(bytes.ReplaceAll(inf, []byte{0}, nil))
	if m == nil {
		return 0
	}
	n, _ := strconv.Atoi(string(m[1])) // five digits at most
	return build(n / 100)
}

// sysBuild reads the file version in a driver's VS_FIXEDFILEINFO.
func sysBuild(sys []byte) build {
	const signatureAndVersion = "\xbd\x04\xef\xfe\x00\x00\x01\x00"
	_, info, _ := bytes.Cut(sys, []byte(signatureAndVersion))
	if len(info) < 8 {
		return 0
	}
	return build(binary.LittleEndian.Uint16(info[4:]) / 100) // the low half of dwFileVersionLS
}

// checkViostor returns an error if the ISO's disk driver is known to return wrong data.
func checkViostor(files map[string][]byte) error {
	for _, b := range []build{infBuild(files["viostor.inf"]), sysBuild(files["viostor.sys"])} {
		if b.corrupts() {
			return fmt.Errorf("the ISO has the viostor of virtio-win %v, which can return wrong data under load: use %s", b, goodViostor)
		}
	}
	return nil
}

// noteKeptViostor warns about the driver that Windows already had, unless it is known to be good.
func (c *Change) noteKeptViostor(b build) {
	switch {
	case b.corrupts():
		c.addAction("faulty disk driver", "Windows has the viostor of virtio-win %v, which can return wrong data under load. Replace it with %s before production use", b, goodViostor)
	case b == 0:
		c.addAction("disk driver version", "the version of the existing viostor is unreadable. Check it in Device Manager: some return wrong data, so use %s", goodViostor)
	}
}
