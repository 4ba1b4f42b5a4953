// Package smbios builds the SMBIOS tables, from which inventory tools, licence checks and cloud-init read a machine's
// identity.
//
// Source: DMTF DSP0134, System Management BIOS Reference Specification 3.6. The tables have the format of version 2.8,
// which every guest can read.
package smbios

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Identity is a machine's identification. Empty fields get default values.
type Identity struct {
	UUID                                                                         string // in canonical text form
	Manufacturer, Product, Version, Serial, SKU, Family                          string // of the system
	BIOSVendor, BIOSVersion, BIOSDate                                            string // the date as MM/DD/YYYY
	BoardManufacturer, BoardProduct, BoardVersion, BoardSerial, BoardAsset       string
	ChassisManufacturer, ChassisVersion, ChassisSerial, ChassisAsset, ChassisSKU string
}

// The defaults. They must never change, because a guest may have recorded them.
const (
	manufacturer = "Pollux"
	product      = "Virtual Machine"
	version      = "1"
	biosDate     = "12/01/2026"
)

// UUID is a universally unique identifier, in the byte order of its text form.
type UUID [16]byte

// ErrUUID means that a text is not a UUID.
var ErrUUID = errors.New("specify a UUID like 5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10")

// ParseUUID parses the format of RFC 9562.
func ParseUUID(s string) (u UUID, err error) {
	if len(s) != 36 || s[8] != '-' || s[13] != '-' || s[18] != '-' || s[23] != '-' {
		return u, ErrUUID
	}
	b, err := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if err != nil || len(b) != len(u) {
		return u, ErrUUID
	}
	return UUID(b), nil
}

func (u UUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// Swapped reverses the bytes of the first three fields. That is the order in the tables, and also what software shows
// if it reads tables from before version 2.6 as later ones.
func (u UUID) Swapped() UUID {
	return UUID{u[3], u[2], u[1], u[0], u[5], u[4], u[7], u[6], u[8], u[9], u[10], u[11], u[12], u[13], u[14], u[15]}
}

// namespace is the namespace of the UUIDs from Derive.
var namespace = UUID{0x1f, 0x6d, 0x27, 0x5a, 0x8b, 0x0e, 0x4c, 0x1d, 0x9a, 0x33, 0x5e, 0x70, 0xd4, 0x86, 0x02, 0xcb}

// Derive returns the name-based UUID of a name, which never changes (RFC 9562, version 5).
func Derive(name string) UUID {
	sum := sha1.Sum(append(namespace[:], name...))
	u := UUID(sum[:16])
	u[6], u[8] = u[6]&0x0f|0x50, u[8]&0x3f|0x80
	return u
}
