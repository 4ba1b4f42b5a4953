package drivers

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ErrSignature means that the guest's Windows would refuse to load a required driver.
var ErrSignature = errors.New("the driver's signature would be rejected")

// signing describes how a driver is signed, based on the certificates in the file. Verifying digests and chains is left
// to Windows: this check catches the wrong ISO, not a forged one.
type signing struct{ whql, attested, cross bool }

// oidAttestation is the extended key usage 1.3.6.1.4.1.311.10.3.5.1, in DER.
const oidAttestation = "\x06\x0b\x2b\x06\x01\x04\x01\x82\x37\x0a\x03\x05\x01"

// signingOf finds the certificates by their DER headers, which covers drivers, catalogs and nested signatures alike.
func signingOf(file []byte) (s signing) {
	const sequence, version3, versionAt = "\x30\x82", "\xa0\x03\x02\x01\x02", 8
	for ; len(file) > versionAt; file = file[1:] {
		size := 4 + int(binary.BigEndian.Uint16(file[2:]))
		if string(file[:2]) != sequence || !bytes.HasPrefix(file[versionAt:], []byte(version3)) || size > len(file) {
			continue
		}
		switch c, err := x509.ParseCertificate(file[:size]); {
		case err != nil:
		case c.Issuer.CommonName == "Microsoft Code Verification Root":
			s.cross = true
		case c.Subject.CommonName != "Microsoft Windows Hardware Compatibility Publisher":
		case bytes.Contains(c.Raw, []byte(oidAttestation)):
			s.attested = true
		default:
			s.whql = true
		}
	}
	return s
}

// rejectedBy returns the reason why release r would not load the driver, or "" if it would.
func (s signing) rejectedBy(r release, secureBoot bool) string {
	const windows10 = 10240
	switch modern := r.build >= windows10; {
	case s.whql, s.attested && modern, s.cross && !(modern && secureBoot):
		return ""
	case s.cross:
		return "is not signed by Microsoft, which Secure Boot requires. Use a current virtio-win"
	case modern:
		return "is test-signed or unsigned. Use a released virtio-win"
	}
	return "is test-signed, unsigned, or signed only for Windows 10. Use the cross-signed virtio-win 0.1.215, or Red Hat's WHQL build"
}

// keepAccepted drops the optional drivers that Windows would reject, and fails for the others.
func (c *Change) keepAccepted(taken []string, files map[string][]byte, r release, secureBoot bool) (kept []string, err error) {
	for _, d := range wanted {
		if !slices.Contains(taken, d.name) {
			continue
		}
		signed := files[d.name+".sys"]
		if d.name != "viostor" { // viostor must load before its catalog is installed
			signed = slices.Concat(signed, files[d.name+".cat"])
		}
		switch why := signingOf(signed).rejectedBy(r, secureBoot); {
		case why == "":
			kept = append(kept, d.name)
		case d.needed: // the last error wins, and the disk driver's matters most
			err = fmt.Errorf("%w: %s for %s %s", ErrSignature, d.name, r.name, why)
		default:
			maps.DeleteFunc(files, func(name string, _ []byte) bool { return strings.HasPrefix(name, d.name+".") })
			c.addNote(d.name, "not installed, because it %s", why)
		}
	}
	return kept, err
}
