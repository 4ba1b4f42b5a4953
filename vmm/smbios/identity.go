// Package smbios builds the tables by which a machine tells its guest who it is: inventories, licences and cloud-init look there.
//
// Source: DMTF DSP0134, System Management BIOS Reference Specification 3.6. The tables have the form of version 2.8, which every guest reads.
package smbios

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Identity is what a machine says of itself. Empty fields have the values of Default.
type Identity struct {
	UUID                                                                         string // as people write it
	Manufacturer, Product, Version, Serial, SKU, Family                          string // of the system
	BIOSVendor, BIOSVersion, BIOSDate                                            string // the date as MM/DD/YYYY
	BoardManufacturer, BoardProduct, BoardVersion, BoardSerial, BoardAsset       string
	ChassisManufacturer, ChassisVersion, ChassisSerial, ChassisAsset, ChassisSKU string
}

// What a machine says of itself where nobody has said anything else. A guest may have noted it: it never changes.
const (
	manufacturer = "Pollux"
	product      = "Virtual Machine"
	version      = "1"
	biosDate     = "12/01/2026"
)

// UUID is a universally unique identifier in the order in which people write it.
type UUID [16]byte

// ErrUUID says that a text is no UUID.
var ErrUUID = errors.New("specify a UUID like 5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10")

// ParseUUID reads the form of RFC 9562.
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

// Swapped has the bytes of the first three fields the other way round. So they stand in the tables, and so software shows them that reads
// tables of before version 2.6 as if they were later ones.
func (u UUID) Swapped() UUID {
	return UUID{u[3], u[2], u[1], u[0], u[5], u[4], u[7], u[6], u[8], u[9], u[10], u[11], u[12], u[13], u[14], u[15]}
}

// space is the name space of the UUIDs that Derive makes.
var space = UUID{0x1f, 0x6d, 0x27, 0x5a, 0x8b, 0x0e, 0x4c, 0x1d, 0x9a, 0x33, 0x5e, 0x70, 0xd4, 0x86, 0x02, 0xcb}

// Derive makes the UUID of what has a name: the same one for the same name, always (RFC 9562, version 5).
func Derive(name string) UUID {
	sum := sha1.Sum(append(space[:], name...))
	u := UUID(sum[:16])
	u[6], u[8] = u[6]&0x0f|0x50, u[8]&0x3f|0x80
	return u
}
